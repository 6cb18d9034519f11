//go:build unix

package main

import (
	"encoding/pem"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

// TestHTTPPortWithTLS: a credential reaches the HTTP port, never in the clear if TLS was asked for, and each mistake has a message of its own.
func TestHTTPPortWithTLS(t *testing.T) {
	t.Parallel()
	refuse := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("WWW-Authenticate", "Bearer")
		http.Error(w, "shown: "+r.Header.Get("Authorization"), http.StatusUnauthorized)
	})
	secured, plain := httptest.NewTLSServer(refuse), httptest.NewServer(refuse)
	t.Cleanup(secured.Close)
	t.Cleanup(plain.Close)
	ca := writeFile(t, "ca.pem", string(pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: secured.Certificate().Raw})))
	credential := writeFile(t, "credential", "secret\n")
	for _, test := range []struct {
		http  string
		flags []string
		code  int
		says  string
	}{
		{secured.URL, []string{"--cacert", ca, "--credential-file", credential}, exit.Denied, "shown: Bearer secret\n       the credential is not in"},
		{plain.URL, []string{"--credential-file", credential}, exit.Denied, "shown: Bearer secret\n"},
		{plain.URL, []string{"--cacert", ca, "--credential-file", credential}, exit.Denied, "shown:\n"},
		{plain.URL, []string{"--credential-file", "missing"}, exit.Failure, "credential: open missing"},
		{secured.URL, nil, exit.Unavailable, "an untrusted CA"},
		{strings.TrimPrefix(secured.URL, "https://"), []string{"--cacert", ca, "--credential-file", credential}, exit.Denied, "shown: Bearer secret\n"},
		{strings.TrimPrefix(secured.URL, "https://"), []string{"--credential-file", credential}, exit.Unavailable, "an untrusted CA"},
		{strings.Replace(plain.URL, "http:", "https:", 1), nil, exit.Unavailable, "without https://"},
	} {
		if _, errs, code := runProcess(t, "", append(test.flags, "cluster", "status", "--http", test.http)...); code != test.code || !strings.Contains(errs, test.says) {
			t.Errorf("%s %v: %d, %s; want %d, %s", test.http, test.flags, code, errs, test.code, test.says)
		}
	}
}

// TestNodeBehindTLS: a probe of this machine needs neither an authority nor a credential, and the doctor does not take the node for somebody else.
func TestNodeBehindTLS(t *testing.T) {
	t.Parallel()
	node := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = w.Write([]byte(r.URL.Path + r.Header.Get("Authorization")))
	}))
	t.Cleanup(node.Close)
	at := node.Listener.Addr().String()
	out, errs, code := runHere(t, "health", "--ready", "--listen-http", at, "--credential-file", writeFile(t, "credential", "secret"))
	if code != 0 || out != "/ready" {
		t.Errorf("health: %d, %s%s", code, out, errs)
	}
	_, errs, code = runHere(t, "doctor", "--listen-http", at, "--listen-client", "127.0.0.1:0", "--listen-raft", "127.0.0.1:0", "--data-dir", t.TempDir())
	if code != exit.Unavailable || !strings.Contains(errs, "pass the CA that signed the node certificates") {
		t.Errorf("doctor: %d, %s", code, errs)
	}
}
