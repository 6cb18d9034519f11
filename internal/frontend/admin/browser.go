package admin

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/frontend/webui"
)

// ProtectFromBrowsers wraps a handler to protect it from cross-site request forgery (CSRF) and DNS
// rebinding. It rejects two kinds of browser requests:
//
//   - Cross-origin requests, including reads. Following a link to this port is allowed.
//   - Requests whose Host is not a name of this node. Any DNS name can be pointed at the node, and
//     pages from that name would then count as same-origin.
//
// IP addresses, localhost, the hosts of publicURLs and the names that isOwnHost accepts are names
// of this node. Clients other than browsers may use any name.
func ProtectFromBrowsers(h http.Handler, isOwnHost func(host string) bool, publicURLs ...PublicURL) http.Handler {
	policy := browserPolicy{isOwnHost, publicURLs}
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Frame-Options", "DENY")
		w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
		if err := policy.check(r); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// browserPolicy holds the arguments of [ProtectFromBrowsers].
type browserPolicy struct {
	isOwnHost  func(host string) bool
	publicURLs []PublicURL
}

// check returns an error if r is a browser request that must be rejected.
func (p browserPolicy) check(r *http.Request) error {
	if !isFromBrowser(r) {
		return nil
	}
	if host := normalizeHost(r.Host); !p.isKnownHost(host) && !isViaTLSProxy(r) {
		return fmt.Errorf("unknown host %q: use the node's IP address, an advertised name or a name in its "+
			"certificate. Behind a proxy, forward the browser's Host header and start the node with %s URL",
			host, publicURLFlag)
	}
	switch {
	case p.isSameOrigin(r) || isTopLevelNavigation(r):
		return nil
	case r.Header.Get("Sec-Fetch-Site") != "":
		return errors.New("cross-origin requests are not allowed")
	// Browsers send Origin when they load a JavaScript module. The files of the web UI are public,
	// so the UI can load behind a proxy that rewrites Host.
	case r.Method == http.MethodGet && webui.IsAssetRequest(r):
		return nil
	}
	return fmt.Errorf("cross-origin requests are not allowed: the origin %.100q does not match the host %.100q. "+
		"If a proxy publishes the node there, start the node with %s URL",
		r.Header.Get("Origin"), r.Host, publicURLFlag)
}

// isKnownHost reports whether a normalized host is a name of this node.
func (p browserPolicy) isKnownHost(host string) bool {
	return isIPAddress(host) || host == "localhost" || strings.HasSuffix(host, ".localhost") ||
		slices.ContainsFunc(p.publicURLs, func(u PublicURL) bool { return u.hostname == host }) || p.isOwnHost(host)
}

// isViaTLSProxy reports whether a browser has sent a request over HTTPS to a proxy. Browsers send
// Sec-Fetch-Site only over HTTPS and to loopback names, and scripts cannot set it. The browser has
// therefore verified a certificate for the name, which rules out DNS rebinding. By default, nginx
// adds no forwarding header but uses HTTP/1.0.
func isViaTLSProxy(r *http.Request) bool {
	return r.Header.Get("Sec-Fetch-Site") != "" && (hasForwardingHeader(r) || !r.ProtoAtLeast(1, 1))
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
func (p browserPolicy) isSameOrigin(r *http.Request) bool {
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
	if err != nil || origin.Host == "" {
		return false
	}
	// A page of another origin cannot add X-Forwarded-Host, because CORS preflights are rejected.
	forwardedHost, _, _ := strings.Cut(r.Header.Get("X-Forwarded-Host"), ",")
	return strings.EqualFold(origin.Host, r.Host) ||
		(strings.EqualFold(origin.Host, forwardedHost) && p.isKnownHost(normalizeHost(forwardedHost))) ||
		slices.ContainsFunc(p.publicURLs, func(u PublicURL) bool { return u.origin == r.Header.Get("Origin") })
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
