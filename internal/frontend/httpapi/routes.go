package httpapi

import (
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/frontend/httpinput"
)

// route maps a method and a path to a handler. A name in braces matches any single path segment.
//
// The API does not use http.ServeMux, which cleans paths and would thereby change some lock names.
type route struct {
	method, path string
	handler      func(a *API, req *request) (*response, error)
}

// routes lists all endpoints. Keep it in sync with openapi.json.
var routes = []route{
	{"GET", "/v1/locks", (*API).listLocks},
	{"GET", "/v1/locks/{name}", (*API).getLock},
	{"POST", "/v1/locks/{name}", requireWrite((*API).acquire)},
	{"GET", "/v1/locks/{name}/history", (*API).getHistory},
	{"POST", "/v1/locks/{name}/break", requireWrite((*API).breakHold)},
	{"PUT", "/v1/leases/{lease}", requireWrite((*API).renew)},
	{"PATCH", "/v1/leases/{lease}", requireWrite((*API).setValue)},
	{"DELETE", "/v1/leases/{lease}", requireWrite((*API).release)},
	{"GET", "/v1/pools", (*API).listPools},
	{"GET", "/v1/pools/{name}", (*API).getPool},
	{"PUT", "/v1/pools/{name}", requireWrite((*API).setPool)},
	{"DELETE", "/v1/pools/{name}", requireWrite((*API).deletePool)},
	{"POST", "/v1/pools/{name}/acquire", requireWrite((*API).acquireItem)},
	{"GET", "/v1/history", (*API).getHistory},
	{"GET", "/v1/jobs", (*API).listJobs},
	{"POST", "/v1/jobs:forget", requireWrite((*API).forgetJob)},
	{"GET", "/v1/watch", (*API).watch},
	{"POST", "/v1/tokens:check", (*API).checkTokens},
	{"GET", "/v1/top", (*API).getTop},
	{"GET", "/v1/timeline", (*API).getTimeline},
	{"GET", "/v1/sessions", (*API).listSessions},
	{"GET", "/v1/sessions/{id}", (*API).getSession},
	{"GET", "/v1/cluster", (*API).getCluster},
	{"GET", "/v1/me", (*API).getMe},
	{"GET", "/v1/openapi.json", (*API).getOpenAPI},

	// These routes take the name or lease as a parameter, which a proxy does not normalize.
	{"POST", "/v1/locks", requireWrite((*API).acquire)},
	{"GET", "/v1/locks:get", (*API).getLock},
	{"POST", "/v1/locks:break", requireWrite((*API).breakHold)},
	{"GET", "/v1/pools:get", (*API).getPool},
	{"PUT", "/v1/pools", requireWrite((*API).setPool)},
	{"DELETE", "/v1/pools", requireWrite((*API).deletePool)},
	{"POST", "/v1/pools:acquire", requireWrite((*API).acquireItem)},
	{"PUT", "/v1/leases", requireWrite((*API).renew)},
	{"PATCH", "/v1/leases", requireWrite((*API).setValue)},
	{"DELETE", "/v1/leases", requireWrite((*API).release)},
}

// requireWrite wraps a handler that modifies locks. Without access rules, it rejects requests that
// Options.AllowWrite does not allow.
func requireWrite(handler func(a *API, req *request) (*response, error)) func(a *API, req *request) (*response, error) {
	return func(a *API, req *request) (*response, error) {
		if req.identity == nil && !a.opts.AllowWrite(req.httpReq) {
			return nil, &problem{
				Status: http.StatusForbidden, Code: "forbidden", ExitCode: apitypes.ExitDenied,
				Detail: "without access rules, only a trusted loopback request may change locks over HTTP " +
					"(no proxy, no --no-loopback-trust); start the nodes with --access-file",
			}
		}
		return handler(a, req)
	}
}

// findRoute returns the route for a request and the value of its path parameter. If no route
// matches, it returns the methods that are allowed for the path.
func findRoute(method, escapedPath string) (found *route, name string, allowedMethods []string) {
	segments := strings.Split(strings.TrimPrefix(escapeSlashes(escapedPath), "/"), "/")
	for i, escaped := range segments {
		segments[i], _ = url.PathUnescape(escaped) // empty if the encoding is invalid
	}
	for i := range routes {
		param, ok := matchPath(routes[i].path, segments)
		switch {
		case ok && routes[i].method == method:
			return &routes[i], param, nil
		case ok:
			allowedMethods = append(allowedMethods, routes[i].method)
		}
	}
	return nil, "", allowedMethods
}

// operationNames lists words that are more likely an attempt to name an operation than the end of a
// lock name, as in /v1/locks/backup/unlock. They match regardless of case, hyphens and underscores.
var operationNames = []string{
	"acquire", "lock", "trylock", "try", "release", "unlock", "renew", "refresh", "extend", "keepalive", "heartbeat",
	"watch", "check", "status", "holders", "waiters", "value", "break", "history", "revoke", "forceunlock",
	"forcerelease",
}

// escapeSlashes encodes the slashes in the name or lease reference of a path. People omit the
// encoding, and some proxies remove it. An ambiguous path is returned unchanged, so that it matches
// no route.
func escapeSlashes(path string) string {
	if ref, ok := strings.CutPrefix(path, Prefix+"leases/"); ok && isNormalPath(ref) && !endsInOperation(ref) {
		return Prefix + "leases/" + strings.ReplaceAll(ref, "/", "%2F")
	}
	if name, ok := strings.CutPrefix(path, Prefix+"locks/"); ok {
		return Prefix + "locks/" + escapeName(name, "/break", "/history")
	}
	if name, ok := strings.CutPrefix(path, Prefix+"pools/"); ok {
		return Prefix + "pools/" + escapeName(name, "/acquire")
	}
	return path
}

// escapeName encodes the slashes of a name, which may be followed by one of the given operations.
func escapeName(path string, operations ...string) string {
	if !isNormalPath(path) {
		return path
	}
	name, suffix := path, ""
	if slices.ContainsFunc(operations, func(op string) bool { return strings.HasSuffix(path, op) }) {
		i := strings.LastIndexByte(name, '/')
		name, suffix = name[:i], name[i:]
	} else if endsInOperation(name) {
		return path
	}
	return strings.ReplaceAll(name, "/", "%2F") + suffix
}

func endsInOperation(path string) bool {
	i := strings.LastIndexByte(path, '/')
	return i >= 0 && slices.Contains(operationNames, httpinput.Fold(path[i+1:]))
}

// isNormalPath reports whether a relative path has no segment that normalization would remove.
func isNormalPath(path string) bool {
	return !slices.ContainsFunc(strings.Split(path, "/"), func(segment string) bool {
		return segment == "" || segment == "." || segment == ".."
	})
}

// matchPath reports whether the unescaped segments of a path match a pattern, and returns the value
// of the path parameter.
func matchPath(pattern string, segments []string) (name string, ok bool) {
	pattern = strings.TrimPrefix(pattern, "/")
	for _, segment := range segments {
		var want string
		want, pattern, _ = strings.Cut(pattern, "/")
		switch {
		case segment == "":
			return "", false
		case strings.HasPrefix(want, "{"):
			name = segment
		case segment != want:
			return "", false
		}
	}
	return name, pattern == ""
}
