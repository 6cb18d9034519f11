package kubernetes

import (
	"maps"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/gateway"
)

// A request is an HTTP request in progress.
type request struct {
	*http.Request
	w       http.ResponseWriter
	query   url.Values
	format  format        // format of the response
	timeout time.Duration // value of the parameter "timeout"; 0 if absent
	caller  gateway.Caller

	transitions *transitions
	origin      origin

	// failFast omits Retry-After from the response. A client-go leader that has failed to renew
	// reads and releases its Lease before it stops. Automatic retries of those two requests would
	// keep it leading after the Lease has expired.
	failFast bool
}

// parseQuery parses the request's parameters, and rejects those that the gateway cannot honor.
func (r *request) parseQuery() (err error) {
	if r.query, err = url.ParseQuery(r.URL.RawQuery); err != nil {
		return badRequest("invalid query string: %.200v", err)
	}
	for _, name := range slices.Sorted(maps.Keys(r.query)) {
		switch value := r.query.Get(name); name {
		// Only a patch uses the field manager, a read always returns the latest version, and a
		// table always includes the object.
		case "pretty", "fieldManager", "resourceVersion", "includeObject":
		case "force": // overrides conflicts between field managers, which never occur
			if _, err := strconv.ParseBool(value); err != nil || r.mediaType() != applyPatchType {
				return badRequest("invalid force %.64q (use true or false, and only with server-side apply)", value)
			}
		case "timeout":
			r.timeout, err = time.ParseDuration(value)
			if err != nil || r.timeout < 0 {
				return badRequest("invalid timeout %.64q (use e.g. 5s)", value)
			}
		case "fieldValidation":
			if !slices.Contains([]string{"", "Ignore", "Warn", "Strict"}, value) {
				return badRequest("invalid fieldValidation %.64q (use Ignore, Warn or Strict)", value)
			}
		default:
			return badRequest("the lockd gateway does not support the parameter %.64q", name)
		}
	}
	return nil
}

// credential returns the request's bearer token, or "" if there is none.
func (r *request) credential() (string, error) {
	if r.Header.Get("Impersonate-User") != "" {
		return "", badRequest("the lockd gateway does not support impersonation")
	}
	header := r.Header.Get("Authorization")
	if user, password, _ := r.BasicAuth(); header == "" || (user == anonymousUser && password == "") {
		return "", nil
	}
	scheme, token, _ := strings.Cut(header, " ")
	token = strings.TrimSpace(token)
	if !strings.EqualFold(scheme, "Bearer") || token == "" {
		return "", unauthorized("unsupported Authorization header; send a lockd credential as a bearer token")
	}
	return token, nil
}

// checkOrigin protects against cross-site request forgery and, if loopbackOnly is set, against DNS
// rebinding. With TLS, the client has verified the host name, which rules out rebinding.
func (r *request) checkOrigin(loopbackOnly bool) error {
	// The gateway serves no pages, so a request from any page is cross-site.
	if site := r.Header.Get("Sec-Fetch-Site"); r.Header["Origin"] != nil || (site != "" && site != "none") {
		return newStatus(http.StatusForbidden, "Forbidden", "requests from web pages are not allowed")
	}
	host := strings.ToLower(strings.TrimSuffix((&url.URL{Host: r.Host}).Hostname(), "."))
	_, err := netip.ParseAddr(host)
	if loopbackOnly && r.TLS == nil && err != nil && host != "localhost" && !strings.HasSuffix(host, ".localhost") {
		return newStatus(http.StatusForbidden, "Forbidden",
			"unknown host %.100q: use the gateway's IP address or localhost", host)
	}
	return nil
}
