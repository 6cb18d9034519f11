package admin

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestProtectFromBrowsers(t *testing.T) {
	h := ProtectFromBrowsers(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}),
		func(host string) bool { return host == "n1.example" })
	const sameOrigin, crossOrigin = "http://127.0.0.1:7403", "http://evil.example"
	for _, test := range []struct {
		method, host string
		headers      string
		code         int
	}{
		{"GET", "any.example:7403", "", 200}, // curl, Prometheus
		{"POST", "any.example:7403", "Accept-Encoding: gzip", 200},
		{"POST", "any.example:7403", "Accept-Language: *|Sec-Fetch-Mode: cors", 200}, // Node.js

		{"GET", "127.0.0.1:7403", "Accept-Language: de", 200},
		{"GET", "[::1]:7403", "Accept-Language: de", 200},
		{"GET", "[::1]", "Accept-Language: de", 200},
		{"GET", "LocalHost:7403", "Accept-Language: de", 200},
		{"GET", "n1.example.:7403", "Accept-Language: de", 200},
		{"GET", "rebound.example:7403", "Accept-Language: de", 403},
		{"GET", "rebound.example:7403", "Accept-Language:", 403},
		{"GET", "rebound.example:7403", "Sec-Fetch-Site: same-origin", 403},
		{"POST", "rebound.example:7403", "Origin: http://rebound.example:7403", 403},

		{"POST", "127.0.0.1:7403", "Origin: " + sameOrigin, 200},
		{"POST", "127.0.0.1:7403", "Sec-Fetch-Site: same-origin|Origin: https://proxy.example", 200},
		{"GET", "127.0.0.1:7403", "Sec-Fetch-Site: none|Sec-Fetch-Mode: navigate|Sec-Fetch-Dest: document", 200},
		{"POST", "127.0.0.1:7403", "Origin: " + crossOrigin, 403},
		{"POST", "127.0.0.1:7403", "Origin: null", 403},
		{"POST", "127.0.0.1:7403", "Origin: http://127.0.0.1:80", 403},
		{"GET", "127.0.0.1:7403", "Origin: " + crossOrigin, 403},
		{"GET", "127.0.0.1:7403", "Sec-Fetch-Site: same-site|Sec-Fetch-Mode: no-cors|Sec-Fetch-Dest: image", 403},
		{
			"OPTIONS", "127.0.0.1:7403", "Origin: " + crossOrigin + "|Sec-Fetch-Site: cross-site|Sec-Fetch-Mode: cors",
			403,
		},

		// Followed link.
		{"GET", "127.0.0.1:7403", "Sec-Fetch-Site: cross-site|Sec-Fetch-Mode: navigate|Sec-Fetch-Dest: document", 200},
		{"GET", "127.0.0.1:7403", "Sec-Fetch-Site: cross-site|Sec-Fetch-Mode: navigate|Sec-Fetch-Dest: iframe", 403},
		// Form submission.
		{"POST", "127.0.0.1:7403", "Sec-Fetch-Site: cross-site|Sec-Fetch-Mode: navigate|Sec-Fetch-Dest: document", 403},
	} {
		r := httptest.NewRequestWithContext(t.Context(), test.method, "/cluster/order", nil)
		r.Host = test.host
		for line := range strings.SplitSeq(test.headers, "|") {
			if name, value, ok := strings.Cut(line, ":"); ok {
				r.Header.Set(name, strings.TrimSpace(value))
			}
		}
		w := httptest.NewRecorder()
		h.ServeHTTP(w, r)
		if w.Code != test.code {
			t.Errorf("%s to %s with %q: got %d %s, want %d", test.method, test.host, test.headers, w.Code, w.Body,
				test.code)
		}
	}
}
