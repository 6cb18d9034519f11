package admin

import (
	"context"
	"encoding/json"
	"errors"
	"mime"
	"net/http"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/frontend/httpinput"
)

// commandTimeout limits the execution of a command. The write deadline is later, so that the
// response can still report the outcome.
const commandTimeout = 30 * time.Second

// untrustedMessage is the error text for an admin command that is neither local nor authorized by
// [Authorize].
const untrustedMessage = "without access rules, admin commands are accepted from the node's own machine only, " +
	"over loopback (no proxy, no --no-loopback-trust); start the node with --access-file"

// HandleReport registers a GET endpoint that serves the result of get as JSON.
func HandleReport[T any](mux *http.ServeMux, path string, get func(ctx context.Context) (T, error)) {
	mux.HandleFunc("GET "+path, withoutParams(withWriteTimeout(func(w http.ResponseWriter, r *http.Request) {
		ctx, cancel := context.WithTimeoutCause(r.Context(), writeTimeout, ErrTimeout)
		defer cancel()
		report, err := get(ctx)
		if err != nil {
			writeUnavailable(w, err)
			return
		}
		writeJSON(w, report)
	})))
}

// HandleCommand registers a POST endpoint that decodes a JSON command and passes it to run.
//
// Without [Authorize], callers are not authenticated, so only local requests may run commands. A
// web page in a local browser cannot run them either: it cannot send JSON to another origin, and it
// cannot forge a loopback Host header.
func HandleCommand[T, R any](mux *http.ServeMux, path string, run func(ctx context.Context, command T) (R, error)) {
	serve := commandHandler(run)
	mux.HandleFunc("POST "+path, withWriteTimeout(func(w http.ResponseWriter, r *http.Request) {
		if !mayRunCommand(r) {
			http.Error(w, untrustedMessage, http.StatusForbidden)
			return
		}
		serve(w, r)
	}))
}

// HandleNotice is like [HandleCommand], but accepts every caller that may read the reports. Use it
// only for requests that do not change the cluster.
func HandleNotice[T, R any](mux *http.ServeMux, path string, run func(ctx context.Context, notice T) (R, error)) {
	mux.HandleFunc("POST "+path, commandHandler(run))
}

func commandHandler[T, R any](run func(ctx context.Context, command T) (R, error)) http.HandlerFunc {
	return withTimeout(commandTimeout+writeTimeout, func(w http.ResponseWriter, r *http.Request) {
		mediaType, _, err := mime.ParseMediaType(r.Header.Get("Content-Type"))
		if err != nil || mediaType != "application/json" {
			http.Error(w, "Content-Type must be application/json", http.StatusUnsupportedMediaType)
			return
		}
		var command T
		if err := httpinput.Decode(w, r, &command); err != nil {
			writeInputError(w, err)
			return
		}
		ctx, cancel := context.WithTimeoutCause(r.Context(), commandTimeout, ErrTimeout)
		defer cancel()
		result, err := run(ctx, command)
		switch {
		case err == nil:
			writeJSON(w, result)
		case errors.Is(err, peers.ErrNode):
			writeError(w, err, http.StatusNotFound)
		default:
			writeError(w, err, http.StatusConflict)
		}
	})
}

// withoutParams wraps the handler of an endpoint that has no parameters, to reject unknown input.
func withoutParams(h http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if err := httpinput.Decode(w, r, &struct{}{}); err != nil {
			writeInputError(w, err)
			return
		}
		h(w, r)
	}
}

// writeInputError responds with an error from package httpinput.
func writeInputError(w http.ResponseWriter, err error) {
	status := http.StatusBadRequest
	if e, ok := errors.AsType[*httpinput.Error](err); ok {
		status = e.Status
	}
	http.Error(w, err.Error(), status)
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
