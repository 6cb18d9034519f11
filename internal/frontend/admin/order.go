package admin

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"mime"
	"net/http"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
)

// Bounds of orders.
const (
	httpBodyMax  = 16 << 10
	httpOrderMax = 30 * time.Second // for an order to be followed; how it ended can still be told then
)

// untrusted is the error for an admin request that is neither local nor authorized by a [Guard].
const untrusted = "without access rules, this is for the node's own machine only, over a loopback address " +
	"(no proxy, no --no-loopback-trust); start the node with --access-file"

// Report shows at a path what get returns, as JSON.
func Report[T any](mux *http.ServeMux, path string, get func(ctx context.Context) (T, error)) {
	mux.HandleFunc("GET "+path, bounded(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeoutCause(r.Context(), httpAnswerTimeout, ErrNoAnswer)
		defer cancel()
		shown, err := get(ctx)
		if err != nil {
			unavailable(w, err)
			return
		}
		writeJSON(w, shown)
	}))
}

// Handle takes orders from this machine only, unless there is a [Guard]: whoever reaches the port may look, and nobody has said who he is. A page in a browser of
// this machine cannot give any either, as it cannot send JSON to another place, nor pretend that its own name is this machine's.
func Handle[T, R any](mux *http.ServeMux, path string, do func(ctx context.Context, what T) (R, error)) {
	mux.HandleFunc("POST "+path, within(httpOrderMax+httpAnswerTimeout, func(w http.ResponseWriter, r *http.Request) {
		if !mayOrder(r) {
			http.Error(w, untrusted, http.StatusForbidden)
			return
		}
		if kind, _, err := mime.ParseMediaType(r.Header.Get("Content-Type")); err != nil || kind != "application/json" {
			http.Error(w, "an order is application/json", http.StatusUnsupportedMediaType)
			return
		}
		var what T
		read := json.NewDecoder(io.LimitReader(r.Body, httpBodyMax))
		read.DisallowUnknownFields()
		if err := read.Decode(&what); err != nil {
			http.Error(w, "the order is not understood: "+err.Error(), http.StatusBadRequest)
			return
		}
		ctx, cancel := context.WithTimeoutCause(r.Context(), httpOrderMax, ErrNoAnswer)
		defer cancel()
		done, err := do(ctx, what)
		switch {
		case err == nil:
			writeJSON(w, done)
		case errors.Is(err, peers.ErrNode):
			http.Error(w, err.Error(), http.StatusNotFound)
		default:
			http.Error(w, err.Error(), http.StatusConflict)
		}
	}))
}

func writeJSON(w http.ResponseWriter, v any) {
	b, err := json.MarshalIndent(v, "", "  ")
	if err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(append(b, '\n'))
}
