package adminclient

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/internal/test/tier"
)

// remoteHost is an IP address that is reserved for documentation (RFC 5737). The tests use it as
// the address of another machine, and never contact it.
const remoteHost = "192.0.2.1"

func newTestClient(tlsConfig *tls.Config) *Client {
	return &Client{
		Timeout:    time.Minute,
		TLSConfig:  func() (*tls.Config, error) { return tlsConfig, nil },
		Credential: func() ([]byte, error) { return nil, nil },
	}
}

func TestSecretsAreNotSentToAnotherMachineInPlaintext(t *testing.T) {
	for _, test := range []struct {
		name, host, credential string
		gossipKey, insecure    bool
		allowed                bool
	}{
		{name: "no secret", host: remoteHost, allowed: true},
		{name: "gossip key", host: remoteHost, gossipKey: true},
		{name: "credential", host: remoteHost, credential: "secret"},
		{name: "insecure", host: remoteHost, credential: "secret", gossipKey: true, insecure: true, allowed: true},
		{name: "loopback", host: "127.0.0.1", credential: "secret", gossipKey: true, allowed: true},
	} {
		c := newTestClient(nil)
		c.SendsGossipKey, c.Insecure = test.gossipKey, test.insecure
		c.Credential = func() ([]byte, error) { return []byte(test.credential), nil }
		// The context is canceled, so an allowed request fails before it connects.
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		target := ParseTarget(test.host)
		_, err := c.fetchFrom(ctx, target, http.MethodPost, "/keyring", nil)
		rejection := diagnose.SecretInPlaintext.Wrap(target.String(), nil)
		if allowed := err.Error() != rejection.Error(); allowed != test.allowed {
			t.Errorf("%s: got %v, want allowed = %t", test.name, err, test.allowed)
		}
	}
}

func TestTLSSettingsSelectTLSWithoutPlaintextProbe(t *testing.T) {
	tier.System(t)
	var requests []string
	node := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		requests = append(requests, r.URL.Path+" "+r.Header.Get("Authorization"))
	}))
	defer node.Close()
	c := newTestClient(new(tls.Config))
	c.Credential = func() ([]byte, error) { return []byte("secret"), nil }
	// This address reaches the node, but does not count as loopback.
	other := ParseTarget("0.0.0.0:" + netaddr.Port(node.Listener.Addr().String()))
	if _, err := c.fetchFrom(t.Context(), other, http.MethodGet, "/snapshot", nil); !diagnose.LacksTLS(err) {
		t.Errorf("request beyond loopback: got %v, want an error about TLS", err)
	}
	if _, err := c.fetchFrom(t.Context(), ParseTarget(node.URL), http.MethodGet, "/status", nil); err != nil {
		t.Errorf("request over loopback: %v", err)
	}
	node.Close()
	if want := []string{"/status "}; !slices.Equal(requests, want) {
		t.Errorf("plaintext requests: %q, want %q", requests, want)
	}
}

func TestRedirectDoesNotSendCredentialInPlaintext(t *testing.T) {
	tier.System(t)
	plain := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("got a plaintext request with the credential %q", r.Header.Get("Authorization"))
	}))
	defer plain.Close()
	proxy := httptest.NewTLSServer(http.RedirectHandler(plain.URL, http.StatusTemporaryRedirect))
	defer proxy.Close()
	c := newTestClient(&tls.Config{RootCAs: x509.NewCertPool()})
	cfg, _ := c.TLSConfig()
	cfg.RootCAs.AddCert(proxy.Certificate())
	c.Credential = func() ([]byte, error) { return []byte("secret"), nil }
	_, err := c.fetchFrom(t.Context(), ParseTarget(proxy.URL), http.MethodGet, "/status", nil)
	if e, ok := errors.AsType[*ResponseError](err); !ok || e.StatusCode != http.StatusTemporaryRedirect {
		t.Errorf("got %v, want the redirect as an error", err)
	}
}
