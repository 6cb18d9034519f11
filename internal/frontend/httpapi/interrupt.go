package httpapi

import (
	"context"
	"net/http"
	"sync"

	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// inFlight tracks the requests that are being served.
type inFlight struct {
	mu      sync.Mutex // guards cancels
	cancels map[*http.Request]context.CancelCauseFunc
}

// track returns a copy of r that [API.Interrupt] can cancel. Call done when the request is
// complete.
func (f *inFlight) track(r *http.Request) (tracked *http.Request, done func()) {
	ctx, cancel := context.WithCancelCause(r.Context())
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.cancels == nil {
		f.cancels = make(map[*http.Request]context.CancelCauseFunc)
	}
	f.cancels[r] = cancel
	return r.WithContext(ctx), func() {
		cancel(nil)
		f.mu.Lock()
		defer f.mu.Unlock()
		delete(f.cancels, r)
	}
}

// Interrupt ends the requests in flight: watch streams close, and other requests fail with status
// 503 and the given reason. [Options.Ready] determines whether later requests are served.
func (a *API) Interrupt(reason error) {
	a.inFlight.mu.Lock()
	defer a.inFlight.mu.Unlock()
	for _, cancel := range a.inFlight.cancels {
		cancel(unavailable(reason))
	}
}

// unavailable returns the error response of a node that is not serving clients.
func unavailable(reason error) *problem {
	return &problem{
		Status: http.StatusServiceUnavailable,
		Code:   "unavailable",
		Detail: reason.Error(),
		Exit:   apitypes.ExitUnavailable,
	}
}
