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

// Browsers keeps pages of other places from using the browser of somebody who reaches this port. It refuses
//
//   - what a page of another origin sends, also to read; but a link to this port may be followed;
//   - what a browser sends to a name that is not this node's: any name can be made to lead here, and its pages would count as ours (DNS rebinding).
//
// Addresses and localhost are this node's, and the names of which isOwn says so. What is no browser may use any name.
func Browsers(h http.Handler, isOwn func(host string) bool) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("X-Frame-Options", "DENY")
		w.Header().Set("Cross-Origin-Resource-Policy", "same-origin")
		if err := checkBrowser(r, isOwn); err != nil {
			http.Error(w, err.Error(), http.StatusForbidden)
			return
		}
		h.ServeHTTP(w, r)
	})
}

// checkBrowser returns why a request is refused.
func checkBrowser(r *http.Request, isOwn func(host string) bool) error {
	if !fromBrowser(r) {
		return nil
	}
	if host := nameIn(r.Host); !isAddress(host) && host != "localhost" && !strings.HasSuffix(host, ".localhost") && !isOwn(host) {
		return fmt.Errorf("%q is no name of this node: open it by its address, or by a name that it advertises or that is in its certificate", host)
	}
	if !fromOwnPage(r) && !isFollowedLink(r) {
		return errors.New("a page of another origin may not use this node")
	}
	return nil
}

// fromBrowser reports whether a request has what browsers send, and pages cannot leave out. The fetch of Node.js sends such headers too, but it does not say from
// which site, as every browser does that tells the mode.
func fromBrowser(r *http.Request) bool {
	if r.Header.Get("Sec-Fetch-Mode") != "" && r.Header.Get("Sec-Fetch-Site") == "" {
		return false
	}
	for _, name := range []string{"Origin", "Accept-Language", "Sec-Fetch-Site", "Sec-Fetch-Mode", "Sec-Fetch-Dest"} {
		if _, sent := r.Header[name]; sent {
			return true
		}
	}
	return false
}

// fromOwnPage reports whether a page of this origin, or nobody's page, has made the request. Browsers say that themselves, but not over HTTP to another machine; there the
// origin tells, which is missing where a page only reads what it will not get to see.
func fromOwnPage(r *http.Request) bool {
	switch r.Header.Get("Sec-Fetch-Site") {
	case "same-origin", "none":
		return true
	case "":
	default:
		return false
	}
	if _, sent := r.Header["Origin"]; !sent {
		return true
	}
	origin, err := url.Parse(r.Header.Get("Origin"))
	return err == nil && origin.Host != "" && strings.EqualFold(origin.Host, r.Host)
}

// isFollowedLink reports whether somebody opens a page of this port, in a window and not within another page.
func isFollowedLink(r *http.Request) bool {
	return (r.Method == http.MethodGet || r.Method == http.MethodHead) && r.Header.Get("Sec-Fetch-Mode") == "navigate" && r.Header.Get("Sec-Fetch-Dest") == "document"
}

// nameIn returns the host without its port, as names are compared.
func nameIn(host string) string {
	if h, _, err := net.SplitHostPort(host); err == nil {
		host = h
	}
	return strings.ToLower(strings.TrimSuffix(strings.Trim(host, "[]"), "."))
}

func isAddress(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}
