package admin

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func mustParsePublicURLs(t *testing.T, texts ...string) []PublicURL {
	t.Helper()
	urls, err := ParsePublicURLs(texts)
	if err != nil {
		t.Fatal(err)
	}
	return urls
}

func TestParsePublicURLsRejectsInvalidURLs(t *testing.T) {
	for _, text := range []string{
		"", "locks.example", "/lockd", "ftp://a", "https://", "https://u:p@a", "https://a/?x", "https://a/#/locks",
		"https://*.example", "https://a//", "https://a/b/..", "https://a/b c", "https://a/v1", "https://a/status/x",
	} {
		if _, err := ParsePublicURLs([]string{text}); err == nil || !strings.Contains(err.Error(), text) {
			t.Errorf("%q: got error %v, want one that includes the URL", text, err)
		}
	}
}

func TestSupportProxies(t *testing.T) {
	h := SupportProxies(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_, _ = fmt.Fprint(w, r.URL.EscapedPath(), " local=", IsLocal(r))
	}), mustParsePublicURLs(t, "https://a.example/lockd/", "https://a.example/lockd/eu"))
	for path, want := range map[string]string{
		"/status":                  "200 /status local=true",
		"//status":                 "200 /status local=true",
		"/lockd/status":            "200 /status local=false",
		"/lockd/":                  "200 / local=false",
		"/lockd/eu/v1/locks/a%2Fb": "200 /v1/locks/a%2Fb local=false",
		"/v1/locks/a/v1/":          "200 /v1/locks/a/v1/ local=true",
		"/lockd":                   "307 ./lockd/",
		"/lockd/eu":                "307 ./eu/",
		"/lockd2/":                 "404 404 page not found\nIf a proxy",
		"/other/v1/locks":          "404 404 page not found\nIf a proxy",
	} {
		r := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "http://localhost"+path, nil)
		r.RemoteAddr = "127.0.0.1:9"
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		got := fmt.Sprintf("%d %s%s", w.Code, w.Header().Get("Location"), w.Body)
		if !strings.HasPrefix(got, want) || w.Header().Get("Cache-Control") != "no-store" {
			t.Errorf("%s: got %q with %v, want %q and no-store", path, got, w.Header(), want)
		}
	}
}

func TestProtectFromBrowsersBehindProxy(t *testing.T) {
	h := ProtectFromBrowsers(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
		func(string) bool { return false },
		mustParsePublicURLs(t, "http://Locks.example:8080/lockd", "http://plain.example:80")...)
	const allowed, crossOrigin = "", "cross-origin"
	for _, test := range []struct{ request, host, headers, wantError string }{
		{"POST /v1/x", "locks.example", "Origin: http://locks.example:8080", allowed},
		{"POST /v1/x", "127.0.0.1:7403", "Origin: http://plain.example", allowed},
		{"POST /v1/x", "127.0.0.1:7403", "Origin: http://locks.example:8081", publicURLFlag},
		{"POST /v1/x", "locks.example", "Origin: http://locks.example:8080|Sec-Fetch-Site: same-site", crossOrigin},
		{"POST /v1/x", "127.0.0.1:7403", "Origin: http://10.0.0.1|X-Forwarded-Host: 10.0.0.1", allowed},
		{"POST /v1/x", "127.0.0.1:7403", "Origin: http://b.example|X-Forwarded-Host: b.example", publicURLFlag},
		{"POST /v1/x", "127.0.0.1:7403", "Origin: http://b.example|X-Forwarded-Host: 10.0.0.1", publicURLFlag},
		{"POST /v1/x", "b.example", "Sec-Fetch-Site: same-origin|Via: proxy", allowed},
		{"POST /v1/x", "b.example", "Sec-Fetch-Site: cross-site|Via: proxy", crossOrigin},
		{"GET /v1/x", "b.example", "Accept-Language: en|X-Forwarded-Proto: https", publicURLFlag},
		{"GET /ui/main.js", "127.0.0.1:7403", "Origin: http://b.example", allowed},
		{"GET /status", "127.0.0.1:7403", "Origin: http://b.example", publicURLFlag},
	} {
		method, path, _ := strings.Cut(test.request, " ")
		r := httptest.NewRequestWithContext(t.Context(), method, "http://"+test.host+path, nil)
		for line := range strings.SplitSeq(test.headers, "|") {
			name, value, _ := strings.Cut(line, ": ")
			r.Header.Set(name, value)
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if (w.Code == http.StatusOK) != (test.wantError == allowed) ||
			!strings.Contains(w.Body.String(), test.wantError) {
			t.Errorf("%q: got %d %s", test, w.Code, w.Body)
		}
	}
}
