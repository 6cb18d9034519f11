package gateway_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"testing"

	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// An outdatedConn imitates a connection to a removed 0.3.0 node. That node rejects the requests of
// version 7 as unknown, and the client leaves it at the next request that needs a quorum.
type outdatedConn struct {
	net.Conn
	isOutdated *atomic.Bool
}

func (c outdatedConn) Write(frame []byte) (int, error) {
	const typeOffset, guardedKeys, unknownRequest = 4, 0x2b, 0x3f
	switch kind := wire.Type(frame[typeOffset]); {
	case !c.isOutdated.Load():
	case kind == wire.TypeReadKey, kind == guardedKeys:
		frame = slices.Clone(frame)
		frame[typeOffset] = unknownRequest
	case kind == wire.TypeGet:
		c.isOutdated.Store(false)
		return 0, net.ErrClosed
	}
	return c.Conn.Write(frame)
}

func TestOutdatedNodeDoesNotDisableGuards(t *testing.T) {
	for _, hasClock := range []bool{false, true} {
		t.Run(fmt.Sprint("hasClock=", hasClock), func(t *testing.T) {
			withPair(t, func(t *testing.T, p pair) {
				var isOutdated atomic.Bool
				config := clientConfig(p.Cluster)
				dial := config.Dial
				config.Dial = func(ctx context.Context, address string) (net.Conn, error) {
					conn, err := dial(ctx, address)
					return outdatedConn{conn, &isOutdated}, err
				}
				p.a.gateway, p.a.caller.Owner = start(t, gateway.Options{Client: config}), 7
				if hasClock {
					p.a.must(put("earlier", "v"))
				}
				isOutdated.Store(true)
				p.a.must(put("x", "v"))
				if key, _ := p.b.get("x"); key.Owner != 7 || isOutdated.Load() {
					t.Errorf("Owner = %d, want 7 from a guarded write to another node", key.Owner)
				}
			})
		})
	}
}
