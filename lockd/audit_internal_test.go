package lockd

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"testing"
)

func TestSnapshotDownloadsAreAudited(t *testing.T) {
	var got []string
	n := &node{config: &Config{Audit: func(r AuditRecord) { got = append(got, r.Request+": "+r.Outcome) }}}
	h := n.auditHTTP(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Has("abort") {
			panic(http.ErrAbortHandler)
		}
	}))
	serve := func(method, target string) (panicked bool) {
		defer func() { panicked = recover() != nil }()
		h.ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(t.Context(), method, target, nil))
		return false
	}
	serve(http.MethodGet, "/status")
	serve(http.MethodHead, "/snapshot")
	serve(http.MethodGet, "/%73napshot?stale=true")
	if !serve(http.MethodGet, "/snapshot?abort") {
		t.Error("aborted download did not panic, want the panic to reach the HTTP server")
	}
	if want := []string{"GET /snapshot: OK", "GET /snapshot: Aborted"}; !slices.Equal(got, want) {
		t.Errorf("got audit records %q, want %q", got, want)
	}
}
