package certs_test

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/internal/test/tier"
)

// testCA signs the certificates of a test.
type testCA struct {
	t    *testing.T
	cert *x509.Certificate
	key  *ecdsa.PrivateKey
}

func newTestCA(t *testing.T, name string) *testCA {
	t.Helper()
	a := &testCA{t: t, key: newKey(t)}
	template := &x509.Certificate{
		SerialNumber:          big.NewInt(1),
		Subject:               pkix.Name{CommonName: name},
		NotBefore:             time.Now().Add(-time.Hour),
		NotAfter:              time.Now().Add(time.Hour),
		IsCA:                  true,
		BasicConstraintsValid: true,
		KeyUsage:              x509.KeyUsageCertSign,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, &a.key.PublicKey, a.key)
	if err != nil {
		t.Fatal(err)
	}
	if a.cert, err = x509.ParseCertificate(der); err != nil {
		t.Fatal(err)
	}
	return a
}

func newKey(t *testing.T) *ecdsa.PrivateKey {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	return key
}

// issue writes a certificate and key for 127.0.0.1 and the given DNS names, and returns their
// paths. If modify is not nil, it can change the template.
func (a *testCA) issue(dir, name string, modify func(*x509.Certificate), names ...string) (cert, key string) {
	a.t.Helper()
	serial, err := rand.Int(rand.Reader, big.NewInt(1<<62))
	if err != nil {
		a.t.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: serial,
		Subject:      pkix.Name{CommonName: name},
		NotBefore:    time.Now().Add(-time.Hour),
		NotAfter:     time.Now().Add(time.Hour),
		DNSNames:     names,
		IPAddresses:  []net.IP{net.IPv4(127, 0, 0, 1)},
		KeyUsage:     x509.KeyUsageDigitalSignature,
		ExtKeyUsage:  []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}
	if modify != nil {
		modify(template)
	}
	leafKey := newKey(a.t)
	der, err := x509.CreateCertificate(rand.Reader, template, a.cert, &leafKey.PublicKey, a.key)
	if err != nil {
		a.t.Fatal(err)
	}
	keyDER, err := x509.MarshalPKCS8PrivateKey(leafKey)
	if err != nil {
		a.t.Fatal(err)
	}
	cert, key = filepath.Join(dir, name+".pem"), filepath.Join(dir, name+".key")
	writeFile(a.t, cert, encodePEM("CERTIFICATE", der))
	writeFile(a.t, key, encodePEM("PRIVATE KEY", keyDER))
	return cert, key
}

func (a *testCA) pem() []byte { return encodePEM("CERTIFICATE", a.cert.Raw) }

func encodePEM(kind string, der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})
}

func writeFile(t *testing.T, file string, data ...[]byte) string {
	t.Helper()
	if err := os.WriteFile(file, bytes.Join(data, nil), 0o600); err != nil {
		t.Fatal(err)
	}
	return file
}

func openStore(t *testing.T, o certs.Options) *certs.Store {
	t.Helper()
	s, err := certs.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

// startServer starts a TLS server that sends "hello" to each client and reports the result of each
// handshake.
func startServer(t *testing.T, config *tls.Config) (address string, handshakes <-chan error) {
	t.Helper()
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = listener.Close() })
	results := make(chan error, 16)
	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			tlsConn := tls.Server(conn, config)
			err = tlsConn.HandshakeContext(t.Context())
			if err == nil {
				_, _ = tlsConn.Write([]byte("hello"))
			}
			results <- err
			_ = tlsConn.Close()
		}
	}()
	return listener.Addr().String(), results
}

type dialFunc = func(ctx context.Context, address string) (net.Conn, error)

// readHello dials the server and reads its greeting. It returns the first error.
func readHello(t *testing.T, dial dialFunc, address string) error {
	t.Helper()
	conn, err := dial(t.Context(), address)
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	_, err = io.ReadFull(conn, make([]byte, len("hello")))
	return err
}

// dialWith returns a dial function that uses a fixed configuration, as package raft/tcp does.
func dialWith(config *tls.Config) dialFunc {
	return func(ctx context.Context, address string) (net.Conn, error) {
		return (&tls.Dialer{Config: config}).DialContext(ctx, "tcp", address)
	}
}

func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// TestCARotation rotates the CA of a running server: first the old CA is trusted, then both, then
// the new one. Each reload must take effect at the next handshake.
func TestCARotation(t *testing.T) {
	tier.System(t)
	dir := t.TempDir()
	oldCA, newCA := newTestCA(t, "ca1"), newTestCA(t, "ca2")
	ca := writeFile(t, filepath.Join(dir, "ca.pem"), oldCA.pem())
	cert, key := oldCA.issue(dir, "server", nil)
	store := openStore(t, certs.Options{Cert: cert, Key: key, CA: ca})
	address, handshakes := startServer(t, must(store.Server(nil))(t))

	client := func(a *testCA, name string, trusted ...[]byte) dialFunc {
		cert, key := a.issue(dir, name, nil)
		caFile := writeFile(t, filepath.Join(dir, name+"-ca.pem"), trusted...)
		return openStore(t, certs.Options{Cert: cert, Key: key, CA: caFile}).Dial
	}
	oldClient := client(oldCA, "old", oldCA.pem(), newCA.pem())
	newClient := client(newCA, "new", oldCA.pem(), newCA.pem())
	check := func(step string, d dialFunc, accepted bool) {
		t.Helper()
		err, serverErr := readHello(t, d, address), <-handshakes
		if accepted != (err == nil) || accepted != (serverErr == nil) {
			t.Fatalf("%s: want accepted = %v, got client error %v and server error %v", step, accepted, err, serverErr)
		}
	}
	check("server trusts ca1, client from ca1", oldClient, true)
	check("server trusts ca1, client from ca2", newClient, false)

	writeFile(t, ca, oldCA.pem(), newCA.pem())
	if err := store.Reload(); err != nil {
		t.Fatal(err)
	}
	check("server trusts both, client from ca1", oldClient, true)
	check("server trusts both, client from ca2", newClient, true)

	newCA.issue(dir, "server", nil)
	writeFile(t, ca, newCA.pem())
	if err := store.Reload(); err != nil {
		t.Fatal(err)
	}
	check("server trusts ca2, client from ca1", oldClient, false)
	check("server trusts ca2, client from ca2", newClient, true)
	check("server from ca2, client trusts only ca1", client(newCA, "outdated", oldCA.pem()), false)
}

// TestHandshakeErrors checks the errors on both ends when a certificate is untrusted or missing.
func TestHandshakeErrors(t *testing.T) {
	tier.System(t)
	dir := t.TempDir()
	serverCA, otherCA := newTestCA(t, "ours"), newTestCA(t, "theirs")
	serverCAFile := writeFile(t, filepath.Join(dir, "ours.pem"), serverCA.pem())
	otherCAFile := writeFile(t, filepath.Join(dir, "theirs.pem"), otherCA.pem())
	node := certs.NodeName("lockd")
	cert, key := serverCA.issue(dir, "server", nil, node)
	store := openStore(t, certs.Options{Cert: cert, Key: key, CA: serverCAFile, Node: node})
	clientCert, clientKey := otherCA.issue(dir, "untrusted", nil, node)
	distrusting := openStore(t, certs.Options{Cert: clientCert, Key: clientKey, CA: otherCAFile, Node: node})
	untrusted := openStore(t, certs.Options{Cert: clientCert, Key: clientKey, CA: serverCAFile})
	anonymous := openStore(t, certs.Options{CA: serverCAFile})

	address, handshakes := startServer(t, must(store.Server(nil))(t))
	peers, peerHandshakes := startServer(t, must(store.Peer())(t))
	for _, test := range []struct {
		name           string
		dial           dialFunc
		address        string
		results        <-chan error
		client, server string // expected error substrings
	}{
		{
			"client does not trust server", distrusting.Dial, address, handshakes,
			"signed by unknown authority", "remote error: tls: bad certificate",
		},
		{
			"node does not trust peer", dialWith(must(distrusting.Peer())(t)), peers, peerHandshakes,
			`certificate "server" is not a valid node certificate: ` +
				"x509: certificate signed by unknown authority (using the CAs in " + otherCAFile,
			"remote error: tls: bad certificate",
		},
		{
			"server does not trust client", untrusted.Dial, address, handshakes,
			"remote error: tls: unknown certificate authority",
			"failed to verify certificate: x509: certificate signed by unknown authority",
		},
		{
			"client has no certificate", anonymous.Dial, address, handshakes,
			"remote error: tls: certificate required", "client didn't provide a certificate",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			if err := readHello(t, test.dial, test.address); err == nil || !strings.Contains(err.Error(), test.client) {
				t.Errorf("got client error %v, want %q", err, test.client)
			}
			if err := <-test.results; err == nil || !strings.Contains(err.Error(), test.server) {
				t.Errorf("got server error %v, want %q", err, test.server)
			}
		})
	}
}

// TestPeerRequiresNodeName checks that peers are verified by the node name rather than the host
// name, and that a client certificate from the same CA is rejected.
func TestPeerRequiresNodeName(t *testing.T) {
	tier.System(t)
	dir := t.TempDir()
	ca := newTestCA(t, "ca")
	file := writeFile(t, filepath.Join(dir, "ca.pem"), ca.pem())
	name := certs.NodeName("lockd")
	removeIPs := func(c *x509.Certificate) { c.IPAddresses = nil }
	node := func(commonName string) *certs.Store {
		cert, key := ca.issue(dir, commonName, removeIPs, name)
		return openStore(t, certs.Options{Cert: cert, Key: key, CA: file, Node: name})
	}
	a, b := node("a"), node("b")
	address, handshakes := startServer(t, must(a.Peer())(t))
	if err, serverErr := readHello(t, dialWith(must(b.Peer())(t)), address), <-handshakes; err != nil ||
		serverErr != nil {
		t.Fatalf("handshake between nodes failed: client error %v, server error %v", err, serverErr)
	}

	cert, key := ca.issue(dir, "client-7", nil, "client-7.example")
	client := openStore(t, certs.Options{Cert: cert, Key: key, CA: file})
	serverCert, _ := tls.LoadX509KeyPair(cert, key)
	impostor, _ := startServer(t,
		&tls.Config{Certificates: []tls.Certificate{serverCert}, MinVersion: tls.VersionTLS13})

	dialAsClient := dialWith(&tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{serverCert}})
	err := readHello(t, dialAsClient, address)
	if err == nil || !strings.Contains(err.Error(), "remote error: tls: bad certificate") {
		t.Errorf("client dialing a peer port: got %v, want a bad certificate alert", err)
	}
	want := `certificate "client-7" is not a valid node certificate: it lacks the name node.lockd.lockd`
	if err := <-handshakes; err == nil || err.Error() != want {
		t.Errorf("got server error %v, want %q", err, want)
	}
	err = readHello(t, dialWith(must(b.Peer())(t)), impostor)
	if err == nil || !strings.Contains(err.Error(), `certificate "client-7" is not a valid node certificate`) {
		t.Errorf("node dialing a server with a client certificate: got %v, want a node certificate error", err)
	}
	if _, err := client.Peer(); err == nil {
		t.Error("Peer succeeded without Options.Node, want an error")
	}
}

func TestClientPortAcceptsNodesFromAnotherCA(t *testing.T) {
	tier.System(t)
	dir := t.TempDir()
	nodeCA, clientCA := newTestCA(t, "nodes"), newTestCA(t, "clients")
	nodeFile := writeFile(t, filepath.Join(dir, "nodes.pem"), nodeCA.pem())
	clientFile := writeFile(t, filepath.Join(dir, "clients.pem"), clientCA.pem())
	name := certs.NodeName("lockd")
	cert, key := nodeCA.issue(dir, "node", nil, name)
	nodes := openStore(t, certs.Options{Cert: cert, Key: key, CA: nodeFile, Node: name})
	config := must(openStore(t, certs.Options{Cert: cert, Key: key, CA: clientFile}).Server(nodes))(t)
	address, handshakes := startServer(t, config)
	client := func(ca *testCA) *certs.Store {
		cert, key := ca.issue(dir, "client", nil)
		return openStore(t, certs.Options{Cert: cert, Key: key, CA: nodeFile})
	}
	for _, test := range []struct {
		name     string
		store    *certs.Store
		accepted bool
	}{
		{"node", nodes, true},
		{"client from the client CA", client(clientCA), true},
		{"client from the node CA", client(nodeCA), false},
		{"client without a certificate", openStore(t, certs.Options{CA: nodeFile}), false},
	} {
		_ = readHello(t, test.store.Dial, address)
		if err := <-handshakes; (err == nil) != test.accepted {
			t.Errorf("%s: got handshake error %v, want accepted = %t", test.name, err, test.accepted)
		}
	}
}

// TestCheckNode checks that nodes are distinguished from clients on a shared port, with and without
// mandatory client certificates.
func TestCheckNode(t *testing.T) {
	tier.System(t)
	dir := t.TempDir()
	ca, other := newTestCA(t, "ca"), newTestCA(t, "other")
	file := writeFile(t, filepath.Join(dir, "ca.pem"), ca.pem())
	bothCAs := writeFile(t, filepath.Join(dir, "both.pem"), ca.pem(), other.pem())
	name := certs.NodeName("lockd")
	cert, key := ca.issue(dir, "node", nil, name)
	nodes := openStore(t, certs.Options{Cert: cert, Key: key, CA: file, Node: name})
	anonymous := openStore(t, certs.Options{CA: file})
	newClient := func(a *testCA, commonName string, names ...string) *certs.Store {
		cert, key := a.issue(dir, commonName, nil, names...)
		return openStore(t, certs.Options{Cert: cert, Key: key, CA: file})
	}
	for _, clientCA := range []string{"", bothCAs} {
		config := must(openStore(t, certs.Options{Cert: cert, Key: key, CA: clientCA}).Server(nodes))(t)
		results := make(chan error, 1)
		listener, err := tls.Listen("tcp", "127.0.0.1:0", config)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = listener.Close() })
		go func() {
			for {
				conn, err := listener.Accept()
				if err != nil {
					return
				}
				tlsConn, ok := conn.(*tls.Conn)
				if !ok {
					return
				}
				if err := tlsConn.HandshakeContext(t.Context()); err != nil {
					results <- err
				} else {
					results <- nodes.CheckNode(tlsConn.ConnectionState())
					_, _ = tlsConn.Write([]byte("hello"))
				}
				_ = conn.Close()
			}
		}()
		for _, test := range []struct {
			name string
			dial dialFunc
			want string // substring of the CheckNode error; empty for a node
		}{
			{"node", nodes.Dial, ""},
			{"client from the node CA", newClient(ca, "client").Dial, "it lacks the name node.lockd.lockd"},
			{
				"client from another CA with the node name", newClient(other, "impostor", name).Dial,
				"signed by unknown authority",
			},
			{"client without a certificate", anonymous.Dial, "missing certificate"},
		} {
			err := readHello(t, test.dial, listener.Addr().String())
			got := <-results
			if clientCA == bothCAs && test.want == "missing certificate" {
				if err == nil {
					t.Errorf("%s: accepted although client certificates are required", test.name)
				}
				continue
			}
			if err != nil {
				t.Errorf("%s: rejected as a client: %v", test.name, err)
			}
			if (got == nil) != (test.want == "") || got != nil && !strings.Contains(got.Error(), test.want) {
				t.Errorf("%s: CheckNode = %v, want %q", test.name, got, test.want)
			}
		}
	}
}

func TestTLS12IsRejected(t *testing.T) {
	tier.System(t)
	dir := t.TempDir()
	ca := newTestCA(t, "ca")
	cert, key := ca.issue(dir, "server", nil)
	store := openStore(t, certs.Options{Cert: cert, Key: key})
	address, handshakes := startServer(t, must(store.Server(nil))(t))
	err := readHello(t, dialWith(&tls.Config{InsecureSkipVerify: true, MaxVersion: tls.VersionTLS12}), address)
	if serverErr := <-handshakes; err == nil || serverErr == nil ||
		!strings.Contains(serverErr.Error(), "unsupported versions") {
		t.Errorf("TLS 1.2: got client error %v and server error %v, want an unsupported version", err, serverErr)
	}
}

// TestSessionResumptionIsDisabled checks that sessions are not resumed, which would bypass
// verification after a CA is removed.
func TestSessionResumptionIsDisabled(t *testing.T) {
	tier.System(t)
	dir := t.TempDir()
	ca := newTestCA(t, "ca")
	cert, key := ca.issue(dir, "server", nil)
	store := openStore(t, certs.Options{Cert: cert, Key: key})
	address, handshakes := startServer(t, must(store.Server(nil))(t))
	config := &tls.Config{
		InsecureSkipVerify: true,
		ServerName:         "server",
		ClientSessionCache: tls.NewLRUClientSessionCache(8),
	}
	for range 3 {
		resumed := false
		config.VerifyConnection = func(s tls.ConnectionState) error { resumed = s.DidResume; return nil }
		if err, serverErr := readHello(t, dialWith(config), address), <-handshakes; err != nil || serverErr != nil {
			t.Fatal(err, serverErr)
		}
		if resumed {
			t.Fatal("a session was resumed")
		}
	}
}

func TestOpenErrors(t *testing.T) {
	dir := t.TempDir()
	ca := newTestCA(t, "ca")
	name := certs.NodeName("lockd")
	file := writeFile(t, filepath.Join(dir, "ca.pem"), ca.pem())
	cert, key := ca.issue(dir, "good", nil, name)
	_, otherKey := ca.issue(dir, "other", nil)
	expired, expiredKey := ca.issue(dir, "expired",
		func(c *x509.Certificate) { c.NotAfter = time.Now().Add(-time.Minute) })
	early, earlyKey := ca.issue(dir, "early",
		func(c *x509.Certificate) { c.NotBefore = time.Now().Add(30 * time.Minute) })
	nameless, namelessKey := ca.issue(dir, "nameless", nil, "db.example")
	serverOnly, serverOnlyKey := ca.issue(dir, "one-sided",
		func(c *x509.Certificate) { c.ExtKeyUsage = c.ExtKeyUsage[:1] }, name)
	for _, test := range []struct {
		name string
		o    certs.Options
		want string
	}{
		{"no key", certs.Options{Cert: cert}, "must be set together"},
		{"no such file", certs.Options{Cert: filepath.Join(dir, "missing.pem"), Key: key}, "missing.pem"},
		{"mismatched key", certs.Options{Cert: cert, Key: otherKey}, "other.key: tls: private key does not match"},
		{
			"file without a certificate",
			certs.Options{Cert: writeFile(t, filepath.Join(dir, "text.pem"), []byte("hello\n")), Key: key},
			"text.pem",
		},
		{"expired", certs.Options{Cert: expired, Key: expiredKey}, "expired.pem expired on "},
		{"not valid yet", certs.Options{Cert: early, Key: earlyKey}, "early.pem is not valid until "},
		{
			"empty CA file",
			certs.Options{CA: writeFile(t, filepath.Join(dir, "empty.pem"))},
			"empty.pem contains no certificate",
		},
		{
			"corrupt CA file",
			certs.Options{
				CA: writeFile(t, filepath.Join(dir, "broken.pem"), ca.pem(), encodePEM("CERTIFICATE", []byte("x"))),
			},
			"broken.pem: certificate 2: ",
		},
		{"missing CA file", certs.Options{CA: filepath.Join(dir, "gone.pem")}, "gone.pem"},
		{"node without a CA file", certs.Options{Cert: cert, Key: key, Node: name}, "a CA file"},
		{
			"node without the node name",
			certs.Options{Cert: nameless, Key: namelessKey, CA: file, Node: name},
			`lacks the name node.lockd.lockd, which identifies nodes; it has ["db.example"]`,
		},
		{
			"node without client usage",
			certs.Options{Cert: serverOnly, Key: serverOnlyKey, CA: file, Node: name},
			"must allow both server and client authentication",
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			if _, err := certs.Open(test.o); err == nil || !strings.Contains(err.Error(), test.want) {
				t.Errorf("Open = %v, want an error containing %q", err, test.want)
			}
		})
	}
	if _, err := openStore(t, certs.Options{CA: file}).Server(nil); err == nil {
		t.Error("Server succeeded without a certificate, want an error")
	}
}

// TestRunReloadsChangedFiles checks that Run reloads changed files. If they are invalid, it must
// keep the previous certificate and warn once.
func TestRunReloadsChangedFiles(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		ca := newTestCA(t, "ca")
		cert, key := ca.issue(dir, "server", nil)
		out := new(logBuffer)
		store := openStore(t, certs.Options{Cert: cert, Key: key})
		ctx, cancel := context.WithCancel(t.Context())
		done := make(chan struct{})
		go func() {
			defer close(done)
			certs.NewReloader(store).Run(ctx, slog.New(slog.NewTextHandler(out, nil)))
		}()
		step := func() string {
			time.Sleep(30 * time.Second)
			synctest.Wait()
			return out.drain()
		}
		first := store.NotAfter()
		if got := step(); got != "" {
			t.Errorf("unchanged files: got log output %q, want none", got)
		}

		ca.issue(dir, "server", func(c *x509.Certificate) { c.NotAfter = c.NotAfter.Add(time.Hour) })
		if got := step(); strings.Count(got, "certificates reloaded") != 1 || !store.NotAfter().After(first) {
			t.Errorf("new certificate: got log output %q and expiration %v, want one reload", got, store.NotAfter())
		}

		second := store.NotAfter()
		writeFile(t, key, []byte("truncated key"))
		if got := step(); strings.Count(got, "level=WARN") != 1 || !strings.Contains(got, "server.key") ||
			store.NotAfter() != second {
			t.Errorf("corrupt key: got log output %q and expiration %v, want one warning and no change", got,
				store.NotAfter())
		}
		if err := store.Reload(); err == nil || !strings.Contains(err.Error(), "server.key") {
			t.Errorf("Reload with a corrupt key = %v, want an error naming server.key", err)
		}

		ca.issue(dir, "server", func(c *x509.Certificate) { c.NotAfter = c.NotAfter.Add(2 * time.Hour) })
		if got := step(); strings.Count(got, "certificates reloaded") != 1 || !store.NotAfter().After(second) {
			t.Errorf("repaired key: got log output %q and expiration %v, want one reload", got, store.NotAfter())
		}

		chain, err := os.ReadFile(cert)
		if err != nil {
			t.Fatal(err)
		}
		writeFile(t, cert, append(chain, chain[:100]...))
		if got := step(); !strings.Contains(got, "server.pem contains an incomplete or corrupt PEM block") {
			t.Errorf("truncated chain: got log output %q, want a warning", got)
		}
		if _, err := certs.ReplaceFirst(cert, &x509.Certificate{}); err == nil {
			t.Error("ReplaceFirst dropped the truncated block")
		}
		cancel()
		<-done
	})
}

// TestReloadIsAllOrNothing replaces the files with those of another cluster, which only the store
// of the Raft port rejects.
func TestReloadIsAllOrNothing(t *testing.T) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		ca := newTestCA(t, "ca")
		later := func(c *x509.Certificate) { c.NotAfter = c.NotAfter.Add(time.Hour) }
		cert, key := ca.issue(dir, "n1", nil, certs.NodeName("prod"))
		caFile := writeFile(t, filepath.Join(dir, "ca.pem"), ca.pem())
		clients := openStore(t, certs.Options{Cert: cert, Key: key, CA: caFile})
		peers := openStore(t, certs.Options{Cert: cert, Key: key, CA: caFile, Node: certs.NodeName("prod")})
		reloader := certs.NewReloader(clients, nil, peers)
		go reloader.Run(t.Context(), slog.New(slog.DiscardHandler))
		first := clients.NotAfter()
		check := func(state string, wantErr, wantNew bool) {
			t.Helper()
			time.Sleep(30 * time.Second)
			synctest.Wait()
			if err := reloader.Err(); (err != nil) != wantErr {
				t.Errorf("%s: Err = %v, want an error: %t", state, err, wantErr)
			}
			for _, s := range []*certs.Store{clients, peers} {
				if isNew := s.NotAfter() != first; isNew != wantNew {
					t.Errorf("%s: store uses the new certificate: %t, want %t", state, isNew, wantNew)
				}
			}
		}
		rename := func(from, to string) {
			t.Helper()
			if err := os.Rename(from, to); err != nil {
				t.Fatal(err)
			}
		}
		rename(key, key+".away")
		check("missing key", true, false)
		rename(key+".away", key)
		check("key moved back", false, false)
		ca.issue(dir, "n1", later, certs.NodeName("lockd"))
		check("certificate of another cluster", true, false)
		ca.issue(dir, "n1", later, certs.NodeName("prod"))
		check("valid certificate", false, true)
	})
}

// logBuffer collects log output. It is safe for concurrent use.
type logBuffer struct {
	mu   sync.Mutex
	text []byte
}

func (l *logBuffer) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text = append(l.text, b...)
	return len(b), nil
}

func (l *logBuffer) drain() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	text := string(l.text)
	l.text = nil
	return text
}

func TestExpiryMetric(t *testing.T) {
	dir := t.TempDir()
	cert, key := newTestCA(t, "ca").issue(dir, "server", nil)
	store := openStore(t, certs.Options{Cert: cert, Key: key})
	metrics := telemetry.Setup(t.Context(), telemetry.Options{Service: "test"})
	defer func() { _ = metrics.Shutdown(t.Context()) }()
	caOnly := openStore(t, certs.Options{CA: cert})
	err := certs.RegisterMetrics(metrics.MeterProvider,
		map[string]*certs.Store{"client": store, "raft": store, "none": nil, "bare": caOnly})
	if err != nil {
		t.Fatal(err)
	}
	recorder := httptest.NewRecorder()
	metrics.Metrics.ServeHTTP(recorder, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil))
	for _, port := range []string{"client", "raft"} {
		_, rest, _ := strings.Cut(recorder.Body.String(), `lockd_tls_cert_expiry_seconds{lockd_port="`+port+`"} `)
		value, _, _ := strings.Cut(rest, "\n")
		if seconds, err := strconv.ParseFloat(value, 64); err != nil || seconds < 3000 || seconds > 3600 {
			t.Errorf("port %s: got expiry %q seconds, want about 3600", port, value)
		}
	}
	if n := strings.Count(recorder.Body.String(), "lockd_tls_cert_expiry_seconds{"); n != 2 {
		t.Errorf("got %d time series, want 2", n)
	}
}
