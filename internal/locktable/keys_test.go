package locktable_test

import (
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

func (fx *fixture) updateKeys(ref session.Ref, keys ...locktable.KeyUpdate) locktable.Reply {
	fx.t.Helper()
	return fx.apply(&locktable.UpdateKeys{Request: fx.request(ref), Keys: keys}).Reply
}

// A gateway gives up on a request after a timeout, and its client may then renew the key through
// another gateway. The request must not shorten the key if it arrives after that renewal.
func TestDelayedKeyRenewalDoesNotShorten(t *testing.T) {
	fx := newFixture(t)
	slow, other := fx.open(), fx.open()
	token := fx.updateKeys(slow, locktable.KeyUpdate{Name: "x", Action: locktable.KeyPut, TTL: time.Minute}).Token
	renew := func(ref session.Ref, ttl, deadline time.Duration) locktable.Code {
		return fx.updateKeys(ref, locktable.KeyUpdate{
			Name: "x", InUse: true, Token: token, Deadline: deadline, Action: locktable.KeyRenew, TTL: ttl,
		}).Code
	}
	fx.expect(renew(other, time.Hour, 0), locktable.OK)
	fx.expect(renew(slow, 2*time.Minute, 0), locktable.NotHeld)
	fx.expect(renew(slow, time.Second, time.Minute), locktable.NotHeld)
	fx.expect(renew(other, time.Second, time.Hour), locktable.OK)
	if v, _ := fx.table.Lock("x", 1); v.Holders[0].Until != time.Second {
		t.Errorf("the key expires at %v, want 1s", v.Holders[0].Until)
	}
}

// ReleaseLease needs no permission, and the lease ID of a key is not secret.
func TestLeaseCommandsDoNotFindKeys(t *testing.T) {
	fx := newFixture(t)
	ref := fx.open()
	token := fx.updateKeys(ref, locktable.KeyUpdate{Name: "x", Action: locktable.KeyPut, TTL: locktable.Forever}).Token
	v, _ := fx.table.Lock("x", 1)
	id := v.Holders[0].Lease
	for _, cmd := range []locktable.Command{
		&locktable.ReleaseLease{Name: "x", ID: id, Token: token},
		&locktable.RenewLease{Name: "x", ID: id, Token: token, TTL: time.Hour},
		&locktable.TakeLease{Name: "x", ID: id, Token: token, NewID: session.ID{1}, TTL: time.Hour},
	} {
		fx.expect(fx.apply(cmd).Reply.Code, locktable.Gone)
	}
	fx.expect(fx.apply(&locktable.SetValue{Request: fx.request(ref), Name: "x", Token: token, LeaseID: id}).Reply.Code,
		locktable.NotHeld)
	if fx.table.Work().Pending {
		t.Error("a key without expiry makes the leader propose ticks")
	}
}

func TestLargestKeyUpdatesFitInOneEntry(t *testing.T) {
	fx := newFixture(t)
	ref := fx.open()
	names := numberedNames(strings.Repeat("n", locktable.MaxNameLen-10), 0, locktable.MaxNames)
	var first uint64
	for _, action := range []locktable.KeyAction{
		locktable.KeyPut, locktable.KeyPut, locktable.KeyRenew, locktable.KeyDelete,
	} {
		cmd := &locktable.UpdateKeys{Request: fx.request(ref), Metadata: make([]byte, locktypes.MaxKeyMetadataLen)}
		for i, name := range names {
			u := locktable.KeyUpdate{Name: name, Action: action}
			if first != 0 {
				u.InUse, u.Token = true, first+uint64(i)
			}
			if action != locktable.KeyDelete {
				u.TTL, u.Value = time.Hour, make([]byte, locktypes.MaxKeyValueLen)
				u.Value[0] = byte(action)
			}
			cmd.Keys = append(cmd.Keys, u)
		}
		fx.table.Cut()
		reply := fx.apply(cmd).Reply
		fx.expect(reply.Code, locktable.OK)
		fx.checkEntryLimits()
		first = max(first, reply.Token)
	}
}

// A gateway that has read a lock without a holder must notice a key that was created since.
func TestConditionWithoutTokenDoesNotMatchAKey(t *testing.T) {
	fx := newFixture(t)
	ref := fx.open()
	fx.acquire(ref, locktable.Exclusive, 0, "native")
	fx.updateKeys(ref, locktable.KeyUpdate{Name: "key", Action: locktable.KeyPut, TTL: time.Minute})
	fx.expect(fx.updateKeys(ref, locktable.KeyUpdate{Name: "native", InUse: true}).Code, locktable.OK)
	fx.expect(fx.updateKeys(ref, locktable.KeyUpdate{Name: "key", InUse: true}).Code, locktable.NotHeld)
}

// The entries that a restore has lost may have given the lock to a holder with a higher token.
func TestRestoredKeyCanOnlyBeDeleted(t *testing.T) {
	fx := newFixture(t)
	u := locktable.KeyUpdate{Name: "x", Action: locktable.KeyPut, TTL: time.Hour}
	token := fx.updateKeys(fx.open(), u).Token
	fx.apply(&locktable.Incarnate{Incarnation: [16]byte{99}})
	u.InUse, u.Token, u.Action = true, token, locktable.KeyRenew
	fx.expect(fx.updateKeys(fx.open(), u).Code, locktable.BeingBroken)
	u.Action, u.TTL = locktable.KeyDelete, 0
	fx.expect(fx.updateKeys(fx.open(), u).Code, locktable.OK)
}
