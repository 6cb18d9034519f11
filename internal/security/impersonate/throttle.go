package impersonate

import "context"

// A ThrottleFunc receives the limit of a Throttle event. It must not block or call the client.
//
// A client does not pace updates of keys, because their guards would expire in its backlog. A
// gateway paces its callers instead.
type ThrottleFunc func(limit uint32)

type throttleKey struct{}

// WithThrottle returns a context in which an update of keys subscribes f to the Throttle events of
// its client. Only the first subscription to a client has an effect.
func WithThrottle(ctx context.Context, f ThrottleFunc) context.Context {
	return context.WithValue(ctx, throttleKey{}, &f)
}

// ThrottleFromContext returns the function stored in ctx, or nil.
func ThrottleFromContext(ctx context.Context) *ThrottleFunc {
	if f, ok := ctx.Value(throttleKey{}).(*ThrottleFunc); ok {
		return f
	}
	return nil
}
