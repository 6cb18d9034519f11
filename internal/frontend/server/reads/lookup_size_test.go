package reads

import (
	"math"
	"testing"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestStructOverheadCoversHolder encodes the largest struct of a response with maximal numbers.
func TestStructOverheadCoversHolder(t *testing.T) {
	const n = math.MaxInt64
	holder := wire.Holder{
		Token: n, Session: wire.Ref{Index: n}, Owner: n, Mode: locktypes.Slot, GrantedAt: n, Levels: n, ExpiresAt: n,
		BreakDeadline: n, Liveness: wire.Liveness{KeepAliveAge: n, DisconnectedFor: n, ExpiresIn: n},
	}
	size := func(holders ...wire.Holder) int {
		b, err := wire.Append(nil, &wire.LockReply{Lock: wire.Lock{Holders: holders}})
		if err != nil {
			t.Fatal(err)
		}
		return len(b)
	}
	if got := size(holder) - size(); got > page.StructOverhead {
		t.Errorf("a holder takes %d bytes without its strings, but page.StructOverhead is %d", got, page.StructOverhead)
	}
}
