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

var others = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, "others") })

func ask(t *testing.T, path string, headers ...string) *httptest.ResponseRecorder {
	r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, path, nil)
	for i := 0; i < len(headers); i += 2 {
		r.Header.Set(headers[i], headers[i+1])
	}
	w := httptest.NewRecorder()
	webui.Or(others)(w, r)
	return w
}

// TestOthers: what asks for no page is answered as before there was one.
func TestOthers(t *testing.T) {
	for _, path := range []string{"/", "/ui/", "/ui/missing.js", "/ui/../page.go", "/status"} {
		if text := ask(t, path, "Accept", "*/*").Body.String(); text != "others" {
			t.Errorf("%s: %.100q", path, text)
		}
	}
}

// TestFiles: a browser gets the page and each file that it names, with the right type, and each of them once.
func TestFiles(t *testing.T) {
	index := ask(t, "/", "Accept", "text/html,*/*;q=0.8")
	text := index.Body.String()
	names := regexp.MustCompile(`(?:src|href)="(ui/[^"]+)"`).FindAllStringSubmatch(text, -1)
	if len(names) < 3 || index.Header().Get("Vary") != "Accept" {
		t.Fatalf("%v\n%s", index.Header(), text)
	}
	for _, name := range names {
		answer := ask(t, "/"+name[1])
		kind, tag := answer.Header().Get("Content-Type"), answer.Header().Get("ETag")
		if answer.Code != http.StatusOK || kind == "" || strings.Contains(kind, "html") || answer.Header().Get("X-Content-Type-Options") != "nosniff" {
			t.Errorf("%s: %d %v", name[1], answer.Code, answer.Header())
		}
		if again := ask(t, "/"+name[1], "If-None-Match", tag); again.Code != http.StatusNotModified {
			t.Errorf("%s is sent again: %d", name[1], again.Code)
		}
	}
}

// TestNothingFromElsewhere: the policy allows the page nothing but its own node.
func TestNothingFromElsewhere(t *testing.T) {
	policy := ask(t, "/", "Accept", "text/html").Header().Get("Content-Security-Policy")
	for rule := range strings.SplitSeq(policy, ";") {
		for source := range strings.SplitSeq(strings.TrimSpace(rule), " ") {
			if strings.HasSuffix(source, "-src") || source == "base-uri" || source == "form-action" || source == "frame-ancestors" {
				continue
			}
			if source != "'self'" && source != "'none'" && source != "data:" {
				t.Errorf("%q in %q", source, policy)
			}
		}
	}
	if !strings.HasPrefix(policy, "default-src 'none';") {
		t.Error(policy)
	}
}
