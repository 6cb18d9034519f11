package admin

import (
	"context"
	"net/http"

	"github.com/lockd/lockd/internal/frontend/webui"
)

type authorizedKey struct{}

// Authorize wraps a handler so that it serves only the requests that the authorize callback
// accepts. An accepted request may run admin commands even if it is not local. A request for
// which [IsPublic] is true is always served.
//
// If the callback returns an error, the status is 403 for an authenticated caller and 401
// otherwise.
func Authorize(h http.Handler, authorize func(r *http.Request) (authenticated bool, err error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if IsPublic(r) {
			h.ServeHTTP(w, r)
			return
		}
		authenticated, err := authorize(r)
		if err != nil {
			status := http.StatusUnauthorized
			if authenticated {
				status = http.StatusForbidden
			}
			Deny(w, err, status)
			return
		}
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), authorizedKey{}, true)))
	})
}

// IsProbe reports whether a request is a liveness or readiness probe.
func IsProbe(r *http.Request) bool {
	return isRead(r) && (r.URL.Path == "/health" || r.URL.Path == "/ready")
}

// IsPublic reports whether a request reveals nothing sensitive: it is a probe, or loads a static
// file of the web UI.
func IsPublic(r *http.Request) bool {
	return IsProbe(r) || (isRead(r) && (r.URL.Path == "/ui" || webui.IsAssetRequest(r)))
}

func isRead(r *http.Request) bool { return r.Method == http.MethodGet || r.Method == http.MethodHead }

// Deny responds that the caller lacks a credential or a permission.
func Deny(w http.ResponseWriter, err error, status int) {
	// Send WWW-Authenticate with status 403 too, because a different credential may succeed.
	w.Header().Set("WWW-Authenticate", `Bearer realm="lockd"`)
	http.Error(w, err.Error(), status)
}

// mayRunCommand reports whether a request may run an admin command. Only local requests and
// requests that [Authorize] has accepted may do so.
func mayRunCommand(r *http.Request) bool {
	return r.Context().Value(authorizedKey{}) != nil || IsLocal(r)
}
