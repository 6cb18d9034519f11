package admin

import (
	"context"
	"net/http"
	"net/netip"
	"strings"

	"github.com/lockd/lockd/internal/platform/netaddr"
)

type distrustedKey struct{}

// DistrustLoopback wraps a handler so that [IsLocal] is false for all of its requests.
func DistrustLoopback(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), distrustedKey{}, true)))
	})
}

// IsLocal reports whether a request is trusted as local: it comes from a loopback address, its Host
// is a loopback name, and it has no forwarding header.
//
// A reverse proxy that adds no header cannot be detected. Use [DistrustLoopback] behind a proxy.
func IsLocal(r *http.Request) bool {
	if r.Context().Value(distrustedKey{}) != nil || hasForwardingHeader(r) {
		return false
	}
	remote, err := netip.ParseAddrPort(r.RemoteAddr)
	if err != nil || !remote.Addr().Unmap().IsLoopback() {
		return false
	}
	return netaddr.IsLoopback(normalizeHost(r.Host))
}

func hasForwardingHeader(r *http.Request) bool {
	for name := range r.Header {
		if isForwardingHeader(name) {
			return true
		}
	}
	return false
}

// isForwardingHeader reports whether proxies add a header of this name. The patterns cover vendor
// headers such as X-Real-IP, True-Client-IP, CF-Connecting-IP and X-Original-Forwarded-For.
func isForwardingHeader(name string) bool {
	switch name {
	case "Accept", "Accept-Encoding", "Authorization", "Content-Length", "Content-Type", "User-Agent":
		return false // most requests have only these, and the conversion below allocates
	}
	name = strings.ReplaceAll(strings.ToLower(name), "_", "-")
	return name == "via" || name == "cdn-loop" || strings.Contains(name, "forwarded") ||
		strings.HasSuffix(name, "-ip") || strings.HasPrefix(name, "x-original-") ||
		strings.HasPrefix(name, "x-envoy-")
}
