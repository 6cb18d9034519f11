package admin

import (
	"fmt"
	"net/http"
	"net/url"
	"path"
	"regexp"
	"slices"
	"strings"
)

// publicURLFlag is the setting that error messages recommend to users of a reverse proxy.
const publicURLFlag = "--http-public-url"

// endpointRoots lists the first path segment of every endpoint on the HTTP port.
var endpointRoots = []string{
	"v1", "ui", "health", "ready", "status", "snapshot", "metrics", "gossip", "cluster", "keyring", "doctor", "debug",
}

// plainPath matches the paths that need no escaping.
var plainPath = regexp.MustCompile(`^(/[\w.~-]+)*$`)

// PublicURL is a URL under which a reverse proxy publishes the HTTP port.
type PublicURL struct {
	hostname string // lowercase
	origin   string // as in the Origin header of a browser
	prefix   string // path without a trailing slash
}

// ParsePublicURLs parses URLs such as https://locks.example.org/lockd/.
func ParsePublicURLs(texts []string) (urls []PublicURL, err error) {
	for _, text := range texts {
		u, err := url.Parse(text)
		if err != nil || (u.Scheme != "http" && u.Scheme != "https") || u.Hostname() == "" ||
			u.User != nil || strings.ContainsAny(text, "?#*") {
			return nil, fmt.Errorf("invalid public URL %q (use e.g. https://locks.example.org/lockd/)", text)
		}
		prefix := strings.TrimSuffix(u.EscapedPath(), "/")
		if !plainPath.MatchString(prefix) || (prefix != "" && path.Clean(prefix) != prefix) {
			return nil, fmt.Errorf("invalid path in public URL %q: use segments of letters, digits and - _ . ~", text)
		}
		if root := firstSegment(prefix); slices.Contains(endpointRoots, root) {
			return nil, fmt.Errorf("invalid path in public URL %q: /%s is an endpoint of the node", text, root)
		}
		defaultPort := map[string]string{"http": ":80", "https": ":443"}[u.Scheme]
		origin := u.Scheme + "://" + strings.TrimSuffix(strings.ToLower(u.Host), defaultPort)
		urls = append(urls, PublicURL{hostname: normalizeHost(u.Host), origin: origin, prefix: prefix})
	}
	return urls, nil
}

func firstSegment(urlPath string) string {
	segment, _, _ := strings.Cut(strings.TrimPrefix(urlPath, "/"), "/")
	return segment
}

// SupportProxies wraps a handler for use behind reverse proxies:
//
//   - It also serves h under the path of each public URL. Such a request is never local.
//   - It ignores repeated leading slashes, which a proxy can leave when it removes a prefix.
//   - It forbids caching, unless h sets its own policy.
func SupportProxies(h http.Handler, publicURLs []PublicURL) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Cache-Control", "no-store")
		requestPath, prefix := r.URL.EscapedPath(), ""
		for _, u := range publicURLs {
			if len(u.prefix) > len(prefix) && strings.HasPrefix(requestPath+"/", u.prefix+"/") {
				prefix = u.prefix
			}
		}
		if prefix != "" && requestPath == prefix { // the links of the web UI need the trailing slash
			redirect(w, "./"+path.Base(prefix)+"/")
			return
		}
		rest := "/" + strings.TrimLeft(requestPath[len(prefix):], "/")
		root := firstSegment(rest)
		if root != "" && !slices.Contains(endpointRoots, root) &&
			(strings.HasSuffix(rest, "/") || strings.Contains(rest, "/v1/")) {
			http.Error(w, "404 page not found\nIf a proxy publishes lockd under a path, start the node with "+
				publicURLFlag+" and the URL that includes this path.", http.StatusNotFound)
			return
		}
		next := h
		if prefix != "" {
			next = DistrustLoopback(h)
		}
		if rest != requestPath {
			r = r.Clone(r.Context())
			r.URL.Path, _ = url.PathUnescape(rest) // EscapedPath is always valid
			r.URL.RawPath = rest
		}
		next.ServeHTTP(w, r)
	})
}

// redirect responds with a redirect to a relative URL. http.Redirect would make the URL absolute,
// which is wrong behind a proxy that removes a path prefix.
func redirect(w http.ResponseWriter, relativeURL string) {
	w.Header().Set("Location", relativeURL)
	w.WriteHeader(http.StatusTemporaryRedirect)
}
