package impersonate

import "context"

// A Relay sends the frame of a history request to the node with the given ID, and returns the frame
// of its response. It replaces a direct connection, on which the other node could not verify the
// identity of the impersonated party.
type Relay func(ctx context.Context, node uint64, request []byte) (response []byte, err error)

type relayKey struct{}

// WithRelay returns a context in which history queries reach other nodes through relay.
func WithRelay(ctx context.Context, relay Relay) context.Context {
	return context.WithValue(ctx, relayKey{}, relay)
}

// RelayFromContext returns the relay stored in ctx, or nil.
func RelayFromContext(ctx context.Context) Relay {
	if relay, ok := ctx.Value(relayKey{}).(Relay); ok {
		return relay
	}
	return nil
}
