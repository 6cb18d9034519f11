package guard

import (
	"errors"
	"net/http"
	"strconv"
)

// HTTP headers that identify the hold under which a request is made.
const (
	TokenHeader = "Lockd-Token" // the hold's fencing token
	FloorHeader = "Lockd-Floor" // lowest valid token (the floor); optional for exclusive locks
)

// SetHeader sets [TokenHeader] and [FloorHeader] in the header of an outgoing request.
func SetHeader(h http.Header, floor, token uint64) {
	h.Set(TokenHeader, strconv.FormatUint(token, 10))
	h.Set(FloorHeader, strconv.FormatUint(floor, 10))
}

// Middleware returns a handler that calls next only for requests whose token [Gate.Admit] accepts.
// The resource function returns the name of the lock that protects a request. Other requests are
// rejected with one of these status codes:
//
//   - 428 Precondition Required if the token is missing
//   - 400 Bad Request if the token, the floor or the name of the lock is malformed
//   - 412 Precondition Failed if the token is stale
//   - 503 Service Unavailable if the cluster query fails
//
// Admitted requests can run concurrently, so next must serialize them or check the token again when
// it writes. [Gate.SerialMiddleware] serializes them automatically.
//
// Middleware panics if g.Valid is nil.
func (g *Gate) Middleware(resource func(*http.Request) string, next http.Handler) http.Handler {
	g.mustHaveCluster()
	return middleware(next,
		func(r *http.Request, floor, token uint64) error {
			return g.Admit(r.Context(), resource(r), floor, token)
		})
}

// SerialMiddleware is like [Gate.Middleware] but serializes the requests for each resource, as
// [Gate.Do] does.
//
// Set the server's ReadTimeout and WriteTimeout. Otherwise a client that stalls during a request
// blocks all other clients of that resource.
func (g *Gate) SerialMiddleware(resource func(*http.Request) string, next http.Handler) http.Handler {
	g.mustHaveCluster()
	return fencedHandler(func(w http.ResponseWriter, r *http.Request, floor, token uint64) error {
		return g.Do(r.Context(), resource(r), floor, token, func() error {
			next.ServeHTTP(w, r)
			return nil
		})
	})
}

// mustHaveCluster stops a service at its start, which would otherwise reject every request.
func (g *Gate) mustHaveCluster() {
	if g.Valid == nil {
		panic(errNoCluster)
	}
}

func middleware(next http.Handler, admit func(r *http.Request, floor, token uint64) error) http.Handler {
	return fencedHandler(func(w http.ResponseWriter, r *http.Request, floor, token uint64) error {
		err := admit(r, floor, token)
		if err == nil {
			next.ServeHTTP(w, r)
		}
		return err
	})
}

// fencedHandler returns a handler that passes the request's floor and token to serve. It writes an
// error response if the headers are invalid or serve fails.
func fencedHandler(serve func(w http.ResponseWriter, r *http.Request, floor, token uint64) error) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		floor, token, status, err := parseHeaders(r.Header)
		if err == nil {
			err = serve(w, r, floor, token)
			status = errorStatus(err)
		}
		if err != nil {
			http.Error(w, err.Error(), status)
		}
	})
}

// errorStatus returns the HTTP status code for an error from Admit.
func errorStatus(err error) int {
	switch {
	case errors.Is(err, ErrStale):
		return http.StatusPreconditionFailed
	case errors.Is(err, errInvalidName):
		return http.StatusBadRequest
	}
	return http.StatusServiceUnavailable
}

// parseHeaders returns the floor and token of a request, or an error and its HTTP status code.
func parseHeaders(h http.Header) (floor, token uint64, status int, err error) {
	text := h.Get(TokenHeader)
	if text == "" {
		return 0, 0, http.StatusPreconditionRequired, errors.New(
			"missing header " + TokenHeader + ": this request requires a lock",
		)
	}
	if token, err = strconv.ParseUint(text, 10, 64); err != nil {
		return 0, 0, http.StatusBadRequest, errors.New("invalid header " + TokenHeader + ": must be a number")
	}
	floor = token
	text = h.Get(FloorHeader)
	if text != "" {
		floor, err = strconv.ParseUint(text, 10, 64)
		if err != nil || floor > token {
			return 0, 0, http.StatusBadRequest, errors.New(
				"invalid header " + FloorHeader + ": must be a number no greater than the token",
			)
		}
	}
	return floor, token, 0, nil
}
