package admin

import (
	"context"
	"net/http"

	"github.com/lockd/lockd/internal/frontend/webui"
)

type authorized struct{}

// Guard lets through only whom authorize lets, and those may give orders from other machines too. The probes and the files of the page tell nothing, and
// are for everybody. Known is false if somebody has not proved who he is.
func Guard(h http.Handler, authorize func(r *http.Request) (known bool, err error)) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if (r.Method == http.MethodGet || r.Method == http.MethodHead) && (r.URL.Path == "/health" || r.URL.Path == "/ready" || webui.Wanted(r)) {
			h.ServeHTTP(w, r)
			return
		}
		known, err := authorize(r)
		if err != nil {
			w.Header().Set("WWW-Authenticate", `Bearer realm="lockd"`) // another credential may help
			status := http.StatusUnauthorized
			if known {
				status = http.StatusForbidden
			}
			http.Error(w, err.Error(), status)
			return
		}
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), authorized{}, true)))
	})
}

// mayOrder reports whether a request may carry an order: it comes from this machine, or from somebody whom Guard has let through.
func mayOrder(r *http.Request) bool { return r.Context().Value(authorized{}) != nil || FromHere(r) }
