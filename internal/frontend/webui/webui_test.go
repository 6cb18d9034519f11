package webui_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/frontend/webui"
)

var fallback = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "fallback") })

func get(t *testing.T, path string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	webui.Handler(fallback)(w, r)
	return w
}

// TestFallback checks that requests for anything but a file of the web UI reach the fallback
// handler.
func TestFallback(t *testing.T) {
	for _, path := range []string{"/", "/ui/", "/ui/missing.js", "/ui/../webui.go", "/status"} {
		if text := get(t, path, "Accept", "*/*").Body.String(); text != "fallback" {
			t.Errorf("GET %s: got %.100q, want the fallback response", path, text)
		}
	}
}

// TestAssets checks that each file that the index page references is served with a suitable content
// type and can be revalidated.
func TestAssets(t *testing.T) {
	index := get(t, "/", "Accept", "text/html,*/*;q=0.8")
	text := index.Body.String()
	names := regexp.MustCompile(`(?:src|href)="(ui/[^"]+)"`).FindAllStringSubmatch(text, -1)
	if len(names) < 3 || index.Header().Get("Vary") != "Accept" {
		t.Fatalf("index page: got header %v and body %s, want Vary: Accept and at least 3 assets", index.Header(), text)
	}
	for _, name := range names {
		resp := get(t, "/"+name[1])
		contentType, etag := resp.Header().Get("Content-Type"), resp.Header().Get("ETag")
		if resp.Code != http.StatusOK || contentType == "" || strings.Contains(contentType, "html") ||
			resp.Header().Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("GET %s: got %d %v, want 200, a non-HTML type and nosniff", name[1], resp.Code, resp.Header())
		}
		if cached := get(t, "/"+name[1], "If-None-Match", etag); cached.Code != http.StatusNotModified {
			t.Errorf("conditional GET %s: got status %d, want 304", name[1], cached.Code)
		}
	}
}

// TestContentSecurityPolicy checks that the policy allows no external sources.
func TestContentSecurityPolicy(t *testing.T) {
	policy := get(t, "/", "Accept", "text/html").Header().Get("Content-Security-Policy")
	for rule := range strings.SplitSeq(policy, ";") {
		for source := range strings.SplitSeq(strings.TrimSpace(rule), " ") {
			if strings.HasSuffix(source, "-src") || source == "base-uri" || source == "form-action" ||
				source == "frame-ancestors" {
				continue
			}
			if source != "'self'" && source != "'none'" && source != "data:" {
				t.Errorf("unexpected source %q in policy %q", source, policy)
			}
		}
	}
	if !strings.HasPrefix(policy, "default-src 'none';") {
		t.Errorf("got policy %q, want it to start with default-src 'none'", policy)
	}
}
