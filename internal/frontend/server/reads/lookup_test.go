package reads

import (
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// TestLockResponseFitsInFrame uses locks whose holders have the largest possible descriptions.
func TestLockResponseFitsInFrame(t *testing.T) {
	table, index := locktable.NewTable(), uint64(0)
	apply := func(cmd locktable.Command) locktable.Reply {
		t.Helper()
		index++
		applied, err := table.Apply(index, 1, locktable.Encode(cmd))
		if err != nil {
			t.Fatal(err)
		}
		return applied.Reply
	}
	apply(&locktable.Upgrade{Term: 1, Version: locktable.MaxVersion})
	for i := range uint64(wire.MaxEntries) {
		id := session.ID{1: byte(i >> 8), 2: byte(i), 3: 1}
		ref := session.Ref{ID: id, Index: apply(&locktable.Open{ID: id, TTL: time.Minute}).Index}
		for seq, a := range []locktable.Acquire{
			{Names: []string{"broken"}, Mode: locktable.Shared},
			{
				Names: []string{"slots"}, Mode: locktable.Slot, Limit: locktable.MaxSlots,
				Count: locktable.MaxRequestSlots,
			},
		} {
			a.Request = locktable.Request{Session: ref, Seq: uint64(seq + 1)}
			if token := apply(&a).Token; a.Mode == locktable.Shared {
				apply(&locktable.Break{
					Name:   "broken",
					Token:  token,
					By:     strings.Repeat("b", locktable.MaxOperatorLen),
					Reason: strings.Repeat("r", locktable.MaxReasonLen),
				})
			}
		}
	}
	for _, name := range []string{"broken", "slots"} {
		lock, _ := getLock(table, &wire.Get{Name: name, MaxEntries: wire.MaxEntries}, 0)
		if _, err := wire.Append(nil, &wire.LockReply{Lock: lock}); err != nil || len(lock.Holders) < 100 {
			t.Errorf("%s: got %d of %d holders and encoding error %v, want at least 100 and no error",
				name, len(lock.Holders), lock.HolderCount, err)
		}
	}
}
