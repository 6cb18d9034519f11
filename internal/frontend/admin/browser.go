package admin

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"strings"
)

// ProtectFromBrowsers wraps a handler to protect it from cross-site request forgery (CSRF) and DNS
// rebinding. It rejects two kinds of browser requests:
//
//   - Cross-origin requests, including reads. Following a link to this port is allowed.
//   - Requests whose Host is not a name of this node. Any DNS name can be pointed at the node, and
//     pages from that name would then count as same-origin.
//
// IP addresses, localhost and the names that isOwnHost accepts are names of this node. Clients
// other than browsers may use any name.
func ProtectFromBrowsers(h http.Handler, isOwnHost func(host string) bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Frame-Options", "DENY")
		w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
		if err := checkBrowser(r, isOwnHost); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// checkBrowser returns an error if r is a browser request that must be rejected.
func checkBrowser(r *http.Request, isOwnHost func(host string) bool) error {
	if !isFromBrowser(r) {
		return nil
	}
	host := normalizeHost(r.Host)
	if !isIPAddress(host) && host != "localhost" && !strings.HasSuffix(host, ".localhost") && !isOwnHost(host) {
		return fmt.Errorf("unknown host %q: use the node's IP address, an advertised name or a name in its certificate",
			host)
	}
	if !isSameOrigin(r) && !isTopLevelNavigation(r) {
		return errors.New("cross-origin requests are not allowed")
	}
	return nil
}

// isFromBrowser reports whether a request has headers that browsers always send and scripts cannot
// remove. The fetch function of Node.js also sends some of these headers. It can be distinguished
// because it sends Sec-Fetch-Mode without Sec-Fetch-Site.
func isFromBrowser(r *http.Request) bool {
	if r.Header.Get("Sec-Fetch-Mode") != "" && r.Header.Get("Sec-Fetch-Site") == "" {
		return false
	}
	for _, name := range []string{"Origin", "Accept-Language", "Sec-Fetch-Site", "Sec-Fetch-Mode", "Sec-Fetch-Dest"} {
		if _, ok := r.Header[name]; ok {
			return true
		}
	}
	return false
}

// isSameOrigin reports whether a request comes from a page of this origin or directly from the
// user. It uses the Sec-Fetch-Site header if present. Browsers omit that header on plain HTTP to a
// remote host, so the fallback is the Origin header. A request with neither header is allowed: a
// browser omits Origin from a cross-origin request only if the page cannot read the response.
func isSameOrigin(r *http.Request) bool {
	switch r.Header.Get("Sec-Fetch-Site") {
	case "same-origin", "none":
		return true
	case "":
	default:
		return false
	}
	if _, ok := r.Header["Origin"]; !ok {
		return true
	}
	origin, err := url.Parse(r.Header.Get("Origin"))
	return err == nil && origin.Host != "" && strings.EqualFold(origin.Host, r.Host)
}

// isTopLevelNavigation reports whether a request opens a page in a browser window, rather than in a
// frame.
func isTopLevelNavigation(r *http.Request) bool {
	return (r.Method == http.MethodGet || r.Method == http.MethodHead) &&
		r.Header.Get("Sec-Fetch-Mode") == "navigate" &&
		r.Header.Get("Sec-Fetch-Dest") == "document"
}

// normalizeHost returns the host in lowercase, without port, brackets or trailing dot.
func normalizeHost(host string) string {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}

func isIPAddress(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}
