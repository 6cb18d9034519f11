package admin

import (
	"context"
	"net/http"

	"github.com/lockd/lockd/internal/frontend/webui"
)

type authorizedKey struct{}

// Authorize wraps a handler so that it serves only the requests that the authorize callback
// accepts. An accepted request may run admin commands even if it is not local. The health probes
// and the static files of the web UI reveal nothing sensitive and are always served.
//
// If the callback returns an error, the status is 403 for an authenticated caller and 401
// otherwise.
func Authorize(h http.Handler, authorize func(r *http.Request) (authenticated bool, err error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if (r.Method == http.MethodGet || r.Method == http.MethodHead) &&
			(r.URL.Path == "/health" || r.URL.Path == "/ready" || r.URL.Path == "/ui" || webui.IsAssetRequest(r)) {
			h.ServeHTTP(w, r)
			return
		}
		authenticated, err := authorize(r)
		if err != nil {
			// Send WWW-Authenticate with status 403 too, because a different credential may
			// succeed.
			w.Header().Set("WWW-Authenticate", `Bearer realm="lockd"`)
			status := http.StatusUnauthorized
			if authenticated {
				status = http.StatusForbidden
			}
			http.Error(w, err.Error(), status)
			return
		}
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), authorizedKey{}, true)))
	})
}

// mayRunCommand reports whether a request may run an admin command. Only local requests and
// requests that [Authorize] has accepted may do so.
func mayRunCommand(r *http.Request) bool {
	return r.Context().Value(authorizedKey{}) != nil || IsLocal(r)
}
