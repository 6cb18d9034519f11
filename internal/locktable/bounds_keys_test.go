package locktable_test

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/session"
)

// largestKeyUpdate returns a command that applies the action to every named lock, with values and
// metadata of the maximum size.
func (fx *fixture) largestKeyUpdate(s session.Ref, action locktable.KeyAction, names []string) *locktable.UpdateKeys {
	cmd := &locktable.UpdateKeys{Request: fx.request(s), Metadata: make([]byte, locktypes.MaxKeyMetadataLen)}
	for _, name := range names {
		u := locktable.KeyUpdate{Name: name, Action: action}
		if v, _ := fx.table.Lock(name, 1); len(v.Holders) > 0 {
			u.InUse, u.Token = true, v.Holders[0].Token
		}
		if action != locktable.KeyDelete {
			u.TTL, u.Value = time.Hour, make([]byte, locktypes.MaxKeyValueLen)
			u.Value[0] = byte(fx.index)
		}
		cmd.Keys = append(cmd.Keys, u)
	}
	return cmd
}

// An entry stays within the limits if a deadline triggers grants with large values and the command
// is the largest UpdateKeys of each kind.
func TestLargestKeyUpdateAfterLargeGrants(t *testing.T) {
	tier.Full(t)
	longNames := func(letter string) []string {
		return numberedNames(strings.Repeat(letter, locktable.MaxNameLen-3), 100, locktable.MaxNames)
	}
	// The size of the grants determines how far the last one exceeds the budget for deadlines.
	for valueLen := locktable.MaxValueLen; valueLen > 0; valueLen -= 4 << 10 {
		fx := newFixture(t)
		s, keys, waited := fx.open(), longNames("k"), longNames("w")
		lease := func(mode locktable.Mode, valueLen int, names ...string) locktable.Code {
			req := fx.request(s)
			return fx.apply(&locktable.Acquire{
				Request: req, Names: names, Mode: mode, Wait: locktable.Forever, Owner: req.Seq,
				LeaseID: idFromName(fmt.Sprint(req.Seq)), LeaseTTL: time.Second,
				Value: make([]byte, valueLen), Metadata: make([]byte, session.MaxMetadata),
			}).Reply.Code
		}
		fx.expect(lease(locktable.Exclusive, 0, keys...), locktable.Granted) // It leaves tombstones.
		const put = locktable.KeyPut
		for i, action := range []locktable.KeyAction{put, put, locktable.KeyRenew, locktable.KeyDelete} {
			for len(fx.table.Names(waited[0])) > 0 || fx.clock == 0 {
				fx.table.Cut()
				fx.clock += time.Second
				fx.apply(&locktable.Tick{Term: 1})
				fx.checkEntryLimits()
				fx.tickAll()
			}
			fx.expect(lease(locktable.Exclusive, 0, waited[0]), locktable.Granted)
			for range 20 {
				fx.expect(lease(locktable.Shared, valueLen, waited...), locktable.Queued)
			}
			if i == 1 {
				for _, name := range keys { // The deletion grants these requests.
					fx.expect(lease(locktable.Exclusive, valueLen, name), locktable.Queued)
				}
			}
			fx.table.Cut()
			fx.clock += time.Second
			applied := fx.apply(fx.largestKeyUpdate(s, action, keys))
			fx.expect(applied.Reply.Code, locktable.OK)
			if len(finishedWaits(applied.Effects)) == 0 {
				t.Fatal("the entry granted no waiter, want grants before the command")
			}
			fx.checkEntryLimits()
			fx.tickAll()
		}
	}
}

// Many keys expire at the same time. They are removed within the entry limits, and a key whose
// deadline has passed cannot be renewed in the meantime.
func TestManyKeysExpireIncrementally(t *testing.T) {
	fx := newFixture(t)
	s := fx.open()
	var names []string
	for i := range 50 {
		names = numberedNames("key/", i*locktable.MaxNames, locktable.MaxNames)
		fx.expect(fx.apply(fx.largestKeyUpdate(s, locktable.KeyPut, names)).Reply.Code, locktable.OK)
		fx.checkEntryLimits()
	}
	renewal := fx.largestKeyUpdate(s, locktable.KeyRenew, names)
	fx.clock = time.Hour
	fx.expect(fx.apply(renewal).Reply.Code, locktable.NotHeld)
	fx.checkEntryLimits()
	if ticks := fx.tickAll(); ticks < 2 {
		t.Errorf("the keys expired in %d ticks, want several", ticks)
	}
	if holds, _ := fx.table.Totals(); holds != 0 {
		t.Errorf("got %d holds, want 0", holds)
	}
}

// A key counts against the session that put it until the key ends.
func TestKeysCountAgainstSession(t *testing.T) {
	fx := newFixture(t)
	s := fx.open()
	update := func(action locktable.KeyAction, names ...string) locktable.Code {
		return fx.apply(fx.largestKeyUpdate(s, action, names)).Reply.Code
	}
	fx.table.AddLeaseCount(s, locktable.MaxSessionHolds-2)
	fx.expect(update(locktable.KeyPut, "a", "b", "c"), locktable.TooManyHolds)
	fx.expect(update(locktable.KeyPut, "a", "b"), locktable.OK)
	fx.expect(update(locktable.KeyPut, "a", "b"), locktable.OK)
	fx.expect(update(locktable.KeyPut, "c"), locktable.TooManyHolds)
	fx.expect(update(locktable.KeyDelete, "a"), locktable.OK)
	fx.expect(update(locktable.KeyPut, "c"), locktable.OK)
}

// Replacing a key that has no account adds a hold to the caller's account, so the quota applies.
func TestReplacedKeyCountsAgainstQuota(t *testing.T) {
	fx := newFixture(t)
	anonymous, limited := fx.open(), fx.open()
	fx.expect(fx.apply(fx.largestKeyUpdate(anonymous, locktable.KeyPut, []string{"a", "b"})).Reply.Code, locktable.OK)
	replace := func(name string) locktable.Code {
		cmd := fx.largestKeyUpdate(limited, locktable.KeyPut, []string{name})
		cmd.For = &locktable.Account{Name: "billing", Holds: 1}
		return fx.apply(cmd).Reply.Code
	}
	fx.expect(replace("a"), locktable.OK)
	fx.expect(replace("b"), locktable.HoldQuota)
	fx.expect(replace("a"), locktable.OK)
}
