package httpapi

import (
	"context"
	"net/http"
	"sync"

	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// requestTracker tracks the requests that are being served.
type requestTracker struct {
	mu      sync.Mutex // guards cancels
	cancels map[*http.Request]context.CancelCauseFunc
}

// track returns a copy of r that [API.Interrupt] can cancel. Call done when the request is
// complete.
func (rt *requestTracker) track(r *http.Request) (tracked *http.Request, done func()) {
	ctx, cancel := context.WithCancelCause(r.Context())
	rt.mu.Lock()
	defer rt.mu.Unlock()
	if rt.cancels == nil {
		rt.cancels = make(map[*http.Request]context.CancelCauseFunc)
	}
	rt.cancels[r] = cancel
	return r.WithContext(ctx), func() {
		cancel(nil)
		rt.mu.Lock()
		defer rt.mu.Unlock()
		delete(rt.cancels, r)
	}
}

// Interrupt ends the requests in flight: watch streams close, and other requests fail with status
// 503 and the given reason. [Options.Ready] determines whether later requests are served.
func (a *API) Interrupt(reason error) {
	a.inFlight.mu.Lock()
	defer a.inFlight.mu.Unlock()
	for _, cancel := range a.inFlight.cancels {
		cancel(unavailableError(reason))
	}
}

// unavailableError returns the error response of a node that is not serving clients.
func unavailableError(reason error) *problem {
	return &problem{
		Status:   http.StatusServiceUnavailable,
		Code:     "unavailable",
		Detail:   reason.Error(),
		ExitCode: apitypes.ExitUnavailable,
	}
}
