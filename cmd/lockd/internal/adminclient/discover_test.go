package adminclient

import (
	"crypto/tls"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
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

func TestKeyIsNotSentToAnotherMachineInPlaintext(t *testing.T) {
	tier.System(t)
	node := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer node.Close()
	c := newTestClient(nil)
	c.SendsGossipKey = true
	probes := ProbeList{{Endpoint: remoteHost + ":7400", Connected: true, Status: client.Status{HTTP: ":7403"}}}
	targets := c.candidates(t.Context(), probes, PurposeChange)
	if len(targets) != 2 {
		t.Fatalf("got %d targets, want the endpoint's host and loopback", len(targets))
	}
	remote, loopback := targets[0], targets[1]
	remote.Address, loopback.Address = node.Listener.Addr().String(), node.Listener.Addr().String()

	want := diagnose.KeyInPlaintext.Wrap(remote.String(), nil)
	_, err := c.fetchFrom(t.Context(), remote, http.MethodPost, "/keyring", nil)
	if err == nil || err.Error() != want.Error() {
		t.Errorf("remote target: got error %v, want %v", err, want)
	}
	if _, err := c.fetchFrom(t.Context(), loopback, http.MethodPost, "/keyring", nil); err != nil {
		t.Errorf("loopback target: %v", err)
	}
}

func TestBlockedClientPortDoesNotPermitPlaintext(t *testing.T) {
	const remote, local = remoteHost + ":7403", "127.0.0.1:7403"
	tlsConfig := new(tls.Config)
	for _, test := range []struct {
		tls     *tls.Config
		address string
		purpose Purpose
		want    bool
	}{
		{tlsConfig, remote, PurposeChange, true},
		{tlsConfig, remote, PurposeBackup, true},
		{tlsConfig, remote, PurposeDiagnose, false},
		{tlsConfig, local, PurposeChange, false},
		{nil, remote, PurposeBackup, false},
	} {
		got := newTestClient(test.tls).requiresTLS(Probe{err: errors.New("blocked")}, test.address, test.purpose)
		if got != test.want {
			t.Errorf("requiresTLS(%+v) = %t, want %t", test, got, test.want)
		}
	}
}
