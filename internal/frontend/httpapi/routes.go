package httpapi

import (
	"net/http"
	"net/url"
	"strings"

	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// route is a method and a path, with what answers it. What is in braces stands for one segment of the path, whatever that is: a ServeMux would clean the path, and so
// ask for another lock than the caller.
type route struct {
	method, path string
	answer       func(a *API, q *request) (*answer, error)
}

// routes are all of them. openapi.json describes them.
var routes = []route{
	{"GET", "/v1/locks", (*API).locks},
	{"GET", "/v1/locks/{name}", (*API).lock},
	{"POST", "/v1/locks/{name}", change((*API).acquire)},
	{"GET", "/v1/locks/{name}/history", (*API).history},
	{"POST", "/v1/locks/{name}/break", change((*API).breakHold)},
	{"PUT", "/v1/leases/{lease}", change((*API).renew)},
	{"DELETE", "/v1/leases/{lease}", change((*API).release)},
	{"GET", "/v1/watch", (*API).watch},
	{"POST", "/v1/tokens:check", (*API).checkTokens},
	{"GET", "/v1/top", (*API).top},
	{"GET", "/v1/timeline", (*API).timeline},
	{"GET", "/v1/sessions", (*API).sessions},
	{"GET", "/v1/cluster", (*API).cluster},
	{"GET", "/v1/me", (*API).me},
	{"GET", "/v1/openapi.json", (*API).describe},
}

// change is for what changes something: without access rules, not everybody who reaches the port may do that.
func change(do func(a *API, q *request) (*answer, error)) func(a *API, q *request) (*answer, error) {
	return func(a *API, q *request) (*answer, error) {
		if q.who == nil && !a.o.MayChange(q.r) {
			return nil, &problem{
				Status: http.StatusForbidden, Code: "forbidden", Exit: apitypes.ExitDenied,
				Detail: "without access rules, only a trusted loopback request may change locks over HTTP " +
					"(no proxy, no --no-loopback-trust); start the nodes with --access-file",
			}
		}
		return do(a, q)
	}
}

// find returns the route of a request, and the name in its path; without one, the methods that the path takes.
func find(method, escaped string) (found *route, name string, allowed []string) {
	for i := range routes {
		named, ok := match(routes[i].path, escaped)
		switch {
		case ok && routes[i].method == method:
			return &routes[i], named, nil
		case ok:
			allowed = append(allowed, routes[i].method)
		}
	}
	return nil, "", allowed
}

// match returns what stands in the place of the braces.
func match(pattern, escaped string) (name string, ok bool) {
	wanted, given := strings.Split(pattern, "/"), strings.Split(escaped, "/")
	if len(wanted) != len(given) {
		return "", false
	}
	for i, segment := range wanted {
		text, err := url.PathUnescape(given[i])
		switch {
		case err != nil || text == "":
			if i > 0 {
				return "", false
			}
		case strings.HasPrefix(segment, "{"):
			name = text
		case segment != text:
			return "", false
		}
	}
	return name, true
}
