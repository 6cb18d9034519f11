package client_test

import (
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"math/big"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/internal/test/frames"
)

func TestConfigValidation(t *testing.T) {
	endpoints := []string{"127.0.0.1:7400"}
	for _, test := range []struct {
		config client.Config
		want   string // field named in the error; empty if valid
	}{
		{client.Config{Endpoints: endpoints}, ""},
		{client.Config{Endpoints: endpoints, TTL: time.Minute, Grace: time.Minute}, ""},
		{client.Config{Endpoints: endpoints, Prefer: client.PreferLearners}, ""},
		{client.Config{Endpoints: endpoints, Prefer: "followers"}, "Prefer"},
		{client.Config{}, "Endpoints"},
		{client.Config{Endpoints: []string{"a:1", "b"}}, "Endpoints[1]"},
		{client.Config{Endpoints: endpoints, TTL: time.Millisecond}, "TTL"},
		{client.Config{Endpoints: endpoints, TTL: time.Hour}, "TTL"},
		{client.Config{Endpoints: endpoints, Grace: 16 * time.Second}, "Grace"},
		{client.Config{Endpoints: endpoints, TTL: 5 * time.Second, Grace: 6 * time.Second}, "Grace"},
		{client.Config{Endpoints: endpoints, Identity: strings.Repeat("x", 1025)}, "Identity"},
		{client.Config{Endpoints: endpoints, RequestTimeout: -1}, "RequestTimeout"},
		{client.Config{Endpoints: endpoints, Credential: make([]byte, 8193)}, "Credential"},
	} {
		_, err := client.New(test.config)
		if (err == nil) != (test.want == "") || err != nil && !strings.Contains(err.Error(), "Config."+test.want) {
			t.Errorf("New(%+v) = %v, want an error naming field %q (none if empty)", test.config, err, test.want)
		}
	}
}

// selfSignedCert returns a self-signed certificate for host and a pool that trusts it.
func selfSignedCert(t *testing.T, host string) (tls.Certificate, *x509.CertPool) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: host},
		DNSNames:              []string{host},
		IsCA:                  true,
		BasicConstraintsValid: true,
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		t.Fatal(err)
	}
	parsed, err := x509.ParseCertificate(der)
	if err != nil {
		t.Fatal(err)
	}
	pool := x509.NewCertPool()
	pool.AddCert(parsed)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}, pool
}

// TestTLS checks that the client verifies a node against the host name of its endpoint, sends its
// credential only after a successful handshake, and times out a stalled handshake.
func TestTLS(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := fakenet.New()
		cert, pool := selfSignedCert(t, "x")
		raw, err := network.Host("x").Listen("x:1")
		if err != nil {
			t.Fatal(err)
		}
		l := tls.NewListener(raw, &tls.Config{Certificates: []tls.Certificate{cert}})
		credentials := make(chan string, 10)
		go func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				go serveStatus(conn, credentials)
			}
		}()
		unresponsive, err := network.Host("y").Listen("y:1")
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _, _ = l.Close(), unresponsive.Close() }()
		newClient := func(endpoint string, config *tls.Config) *client.Client {
			c, err := client.New(client.Config{
				Endpoints:      []string{endpoint},
				Dial:           network.Host("a").Dial,
				TLS:            config,
				Credential:     []byte("secret"),
				RequestTimeout: time.Second,
			})
			if err != nil {
				t.Fatal(err)
			}
			return c
		}
		for _, test := range []struct {
			name, endpoint string
			config         *tls.Config
			ok             bool
		}{
			{"verified", "x:1", &tls.Config{RootCAs: pool}, true},
			{"wrong server name", "x:1", &tls.Config{RootCAs: pool, ServerName: "z"}, false},
			{"untrusted certificate", "x:1", &tls.Config{RootCAs: x509.NewCertPool()}, false},
			{"unverified", "x:1", &tls.Config{InsecureSkipVerify: true}, true}, //nolint:gosec // option under test
			{"unresponsive node", "y:1", &tls.Config{RootCAs: pool}, false},
			{"no TLS", "x:1", nil, false},
		} {
			c := newClient(test.endpoint, test.config)
			ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
			start := time.Now()
			_, err := c.Status(ctx, test.endpoint)
			if (err == nil) != test.ok || err != nil && !errors.Is(err, client.ErrUnavailable) {
				t.Errorf("%s: Status error = %v, want success = %t, otherwise ErrUnavailable", test.name, err, test.ok)
			}
			if elapsed := time.Since(start); elapsed > time.Second {
				t.Errorf("%s: Status took %v, want at most 1s", test.name, elapsed)
			}
			cancel()
			if err := c.Close(t.Context()); err != nil {
				t.Errorf("%s: Close: %v", test.name, err)
			}
			if got := len(credentials); got > 0 != test.ok {
				t.Errorf("%s: sent %d credentials, want one only after a successful handshake", test.name, got)
			} else if test.ok && <-credentials != "secret" {
				t.Errorf("%s: the node received the wrong credential", test.name)
			}
		}
	})
}

// serveStatus acts as a minimal node that responds to Hello and Status.
func serveStatus(conn net.Conn, credentials chan<- string) {
	defer func() { _ = conn.Close() }()
	r, w := wire.NewReader(conn, wire.MaxHelloSize), frames.NewWriter(conn)
	for m, err := r.Read(); err == nil; m, err = r.Read() {
		switch m := m.(type) {
		case *wire.Hello:
			credentials <- string(m.Credential)
			_ = w.Write(&wire.Welcome{Version: 1, Cluster: wire.ID{1}, Incarnation: wire.ID{1}, Node: 1})
		case *wire.Status:
			_ = w.Write(&wire.StatusReply{ID: m.ID, Node: 1})
		}
		_ = w.Flush()
	}
}
