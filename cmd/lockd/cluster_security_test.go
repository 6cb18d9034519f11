//go:build unix

package main

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/doctor"
	"github.com/lockd/lockd/internal/security/tlsmux"
	"github.com/lockd/lockd/lockd"
)

func TestClusterStatusShowsSecurityWarnings(t *testing.T) {
	t.Parallel()
	clients := []lockd.InsecureClient{
		{Host: "10.0.0.7", Port: tlsmux.PortClient, Lacks: tlsmux.LacksTLS, Connections: 2},
		{Host: "10.0.0.9", Port: tlsmux.PortHTTP, Lacks: tlsmux.LacksCertificate, LastSeen: time.Now().Add(-time.Hour)},
	}
	for want, status := range map[string]lockd.NodeStatus{
		"TLS mismatch with n2:7401":                  {Mismatches: []string{"TLS mismatch with n2:7401"}},
		"tls_mode allow; no client has connected":    {TLS: &lockd.TLSStatus{Mode: lockd.TLSAllow}},
		"10.0.0.7 (client port, no TLS, 2 open conn": {TLS: &lockd.TLSStatus{InsecureClients: clients}},
		"10.0.0.9 (http port, no certificate, last":  {TLS: &lockd.TLSStatus{InsecureClients: clients}},
		"and 1 more": {TLS: &lockd.TLSStatus{InsecureClients: make([]lockd.InsecureClient, doctor.MaxInsecureClients+1)}},
	} {
		var found []string
		for _, f := range newClusterView(status, nil, nil, nil).Findings {
			found = append(found, f.Detail)
		}
		if !strings.Contains(strings.Join(found, "\n"), want) {
			t.Errorf("findings %q do not contain %q", found, want)
		}
	}
}

func TestTLSMismatchReplacesTheAdviceToRecover(t *testing.T) {
	t.Parallel()
	const mismatch = "TLS mismatch with n2:7401: the peer requires TLS"
	status := lockd.NodeStatus{Cluster: "1", Mismatches: []string{mismatch}}
	err := &adminclient.ResponseError{Code: lockd.CodeTLSMismatch, Body: "no leader is known: " + mismatch}
	got := newClusterView(status, nil, nil, err).Findings
	if len(got) != 1 || got[0].Severity != doctor.Problem || !strings.Contains(got[0].Advice, "enable-tls.md") {
		t.Errorf("findings = %+v, want one problem with advice about TLS", got)
	}
}

// A credential is sent only by TLS if the user has configured TLS, also if the port accepts both.
func TestAdminCommandsUseOptionalTLS(t *testing.T) {
	t.Parallel()
	certified := httptest.NewTLSServer(nil)
	certified.Close()
	node := httptest.NewUnstartedServer(tlsmux.Handler(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("WWW-Authenticate", "Bearer")
		protocol := map[bool]string{true: "TLS", false: "plaintext"}[r.TLS != nil]
		http.Error(w, protocol+" "+r.Header.Get("Authorization"), http.StatusUnauthorized)
	})))
	node.Listener = &tlsmux.Listener{
		Listener: node.Listener, TLS: certified.TLS, AcceptPlaintext: true, Clients: new(tlsmux.Clients),
	}
	node.Start()
	t.Cleanup(node.Close)
	block := &pem.Block{Type: "CERTIFICATE", Bytes: certified.Certificate().Raw}
	ca := writeFile(t, "ca.pem", string(pem.EncodeToMemory(block)))
	credential := writeFile(t, "credential", "key")
	args := []string{"--credential-file", credential, "cluster", "status", "--http", node.Listener.Addr().String()}
	for want, flags := range map[string][]string{"TLS Bearer key": {"--cacert", ca}, "plaintext Bearer key": nil} {
		if _, errs, _ := runHere(t, append(flags, args...)...); !strings.Contains(errs, want) {
			t.Errorf("with %v: %s, want %q", flags, errs, want)
		}
	}
}

// TestClusterJoinHintDependsOnErrorCode checks that the hint is independent of the error message.
// Releases up to 0.2.0 send no code, so their message is still recognized.
func TestClusterJoinHintDependsOnErrorCode(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		errorCode lockd.ErrorCode
		message   string
		wantHint  bool
	}{
		{lockd.CodeSeedUnreachable, "reworded", true},
		{"", lockd.NobodyMet, true},
		{lockd.CodeNoLeader, lockd.NobodyMet, false},
		{"", "reworded", false},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPost {
				_, _ = w.Write([]byte(`{"node": "n1"}`))
				return
			}
			if test.errorCode != "" {
				w.Header().Set(lockd.ErrorCodeHeader, string(test.errorCode))
			}
			http.Error(w, test.message, http.StatusConflict)
		}))
		t.Cleanup(node.Close)
		_, errs, _ := runHere(t, "cluster", "join", "n2:7402", "--http", node.Listener.Addr().String())
		if !strings.Contains(errs, test.message) || strings.Contains(errs, "--listen-gossip") != test.wantHint {
			t.Errorf("%+v: unexpected stderr: %s", test, errs)
		}
	}
}
