//go:build unix

package clustercmd

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/security/tlsmux"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestHTTPPortWithTLS checks that admin commands send the credential to the HTTP port, unless the
// user has configured TLS and the port supports only plaintext. It also checks that each
// misconfiguration produces a specific error.
func TestHTTPPortWithTLS(t *testing.T) {
	tier.System(t)
	t.Parallel()
	rejectHandler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("WWW-Authenticate", "Bearer")
		http.Error(w, "received: "+r.Header.Get("Authorization"), http.StatusUnauthorized)
	})
	tlsServer, plainServer := httptest.NewTLSServer(rejectHandler), httptest.NewServer(rejectHandler)
	t.Cleanup(tlsServer.Close)
	t.Cleanup(plainServer.Close)
	ca := clitest.WriteFile(t, "ca.pem",
		string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: tlsServer.Certificate().Raw})))
	credential := clitest.WriteFile(t, "credential", "secret\n")
	for _, test := range []struct {
		http     string
		flags    []string
		code     int
		wantText string
	}{
		{
			tlsServer.URL,
			[]string{"--cacert", ca, "--credential-file", credential},
			exit.Denied,
			"received: Bearer secret\n       the credential is not in",
		},
		{plainServer.URL, []string{"--credential-file", credential}, exit.Denied, "received: Bearer secret\n"},
		{plainServer.URL, []string{"--cacert", ca, "--credential-file", credential}, exit.Denied, "received:\n"},
		{plainServer.URL, []string{"--credential-file", "missing"}, exit.Failure, "credential: open missing"},
		{tlsServer.URL, nil, exit.Unavailable, "an untrusted CA"},
		{
			strings.TrimPrefix(tlsServer.URL, "https://"),
			[]string{"--cacert", ca, "--credential-file", credential},
			exit.Denied, "received: Bearer secret\n",
		},
		{strings.Replace(plainServer.URL, "http:", "https:", 1), nil, exit.Unavailable, "without https://"},
	} {
		_, stderr, code := runInProcess(t, append(test.flags, "cluster", "status", "--http", test.http)...)
		if code != test.code || !strings.Contains(stderr, test.wantText) {
			t.Errorf("%s %v: got exit code %d, stderr: %s; want %d and %q",
				test.http, test.flags, code, stderr, test.code, test.wantText)
		}
	}
}

// TestAdminCommandsUseOptionalTLS uses an HTTP port that accepts both TLS and plaintext. It checks
// that the credential is sent over TLS if the user has configured TLS.
func TestAdminCommandsUseOptionalTLS(t *testing.T) {
	tier.System(t)
	t.Parallel()
	tlsServer := httptest.NewTLSServer(nil)
	tlsServer.Close()
	node := httptest.NewUnstartedServer(tlsmux.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("WWW-Authenticate", "Bearer")
		protocol := map[bool]string{true: "TLS", false: "plaintext"}[r.TLS != nil]
		http.Error(w, protocol+" "+r.Header.Get("Authorization"), http.StatusUnauthorized)
	})))
	node.Listener = &tlsmux.Listener{
		Listener: node.Listener, TLS: tlsServer.TLS, AcceptPlaintext: true, Clients: new(tlsmux.Clients),
	}
	node.Start()
	t.Cleanup(node.Close)
	block := &pem.Block{Type: "CERTIFICATE", Bytes: tlsServer.Certificate().Raw}
	ca := clitest.WriteFile(t, "ca.pem", string(pem.EncodeToMemory(block)))
	credential := clitest.WriteFile(t, "credential", "key")
	args := []string{"--credential-file", credential, "cluster", "status", "--http", node.Listener.Addr().String()}
	for want, flags := range map[string][]string{"TLS Bearer key": {"--cacert", ca}, "plaintext Bearer key": nil} {
		if _, stderr, _ := runInProcess(t, append(flags, args...)...); !strings.Contains(stderr, want) {
			t.Errorf("flags %v: got stderr %q, want it to contain %q", flags, stderr, want)
		}
	}
}
