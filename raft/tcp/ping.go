package tcp

import (
	"context"
	"fmt"
	"time"
)

// Ping sends a request like [Transport.Call] and returns its round-trip time, which excludes the
// connection setup. It discards the response.
func (t *Transport) Ping(ctx context.Context, address string, req []byte) (time.Duration, error) {
	pc, _, err := t.dial(ctx, address, hello{kind: connRPC})
	if err != nil {
		return 0, fmt.Errorf("ping %s: %w", address, err)
	}
	defer pc.closeWithError(nil)
	defer context.AfterFunc(ctx, func() { pc.closeWithError(context.Cause(ctx)) })()
	start := time.Now()
	if _, err := roundTrip(pc, req); err != nil {
		return 0, fmt.Errorf("ping %s: %w", address, err)
	}
	return time.Since(start), nil
}
