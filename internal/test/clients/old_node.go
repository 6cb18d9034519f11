//go:build unix

package clients

import (
	"bytes"
	"encoding/binary"
	"sync/atomic"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// simulateOldNode is a filter that simulates version 0.1.0, which ignores the optional fields of an
// Acquire and omits the optional fields of an outcome.
func simulateOldNode(_ *proxyConn, m wire.Message) wire.Message {
	switch m := m.(type) {
	case *wire.Acquire:
		m.Priority = 0
		m.SlotCount = 0
		m.Parent = 0
	case *wire.Reply:
		return withShortOutcome(m, &m.Outcome)
	case *wire.WaitOver:
		return withShortOutcome(m, &m.Outcome)
	}
	return m
}

// withShortOutcome encodes m, whose last field is outcome, without the outcome's optional fields.
func withShortOutcome(m wire.Message, outcome *wire.Outcome) wire.Message {
	const (
		arrayOfSeven = 0x97
		lengthSize   = 4
		removedSize  = 9 // the optional fields, if they are all zero
	)
	outcome.Slot = 0
	outcome.Cycle = nil
	outcome.Holder = ""
	outcome.PreviousResult, outcome.BlockedBy = locktypes.WorkResult{}, nil
	frame := encode(m)
	// The code is the first field of the outcome, so changing it locates the array header.
	outcome.Code++
	other, header := encode(m), 0
	for bytes.Equal(frame[header:header+2], other[header:header+2]) {
		header++
	}
	frame[header] = arrayOfSeven
	frame = frame[:len(frame)-removedSize]
	binary.BigEndian.PutUint32(frame, uint32(len(frame)-lengthSize))
	return rawFrames{m, frame}
}

// ignoredOptions checks that a request fails without leaving a hold or waiter if the node ignores
// one of its options. It covers both granted and queued requests.
func ignoredOptions(fx *fixture) {
	d := fx.connect(longTTL)
	unrelatedHold := d.call(lock("unrelated"))
	d.proxy.setFilter(simulateOldNode)
	ttl := longTTL.Milliseconds()
	for _, r := range []Request{
		{Op: "lock", Names: []string{"a"}, Slots: 2, Count: 2},
		{Op: "lock", Names: []string{"a"}, Slots: 2, Priority: 1},
		{Op: "lease", Name: "a", TTLMillis: ttl, Slots: 2, Count: 2},
		{Op: "lease", Name: "a", TTLMillis: ttl, Slots: 2, Priority: 1},
	} {
		for _, granted := range []Request{r, nonBlocking(r)} {
			d.callWantError(granted, "unsupported")
			fx.awaitLock("a", 0, 0)
		}
		blocker := fx.lockAsOther("a", client.Slots(2), client.SlotCount(2))
		d.callWantError(r, "unsupported")
		fx.awaitLock("a", 1, 0)
		fx.unlockAsOther(blocker)
	}
	// These requests have the same effect without their optional fields.
	d.call(Request{Op: "lock", Names: []string{"a"}, Slots: 2, Count: 1})
	d.call(withParent(unrelatedHold, lock("b")))
	checkEqual(fx, "the session's other lock is held", d.held(unrelatedHold), true)
}

// grantOneSlot is a filter that simulates an upgraded node that repeats the grant of a node that
// has ignored the count.
func grantOneSlot(_ *proxyConn, m wire.Message) wire.Message {
	switch m := m.(type) {
	case *wire.Acquire:
		m.SlotCount = 0
	case *wire.Reply:
		m.Outcome.Slot = 0
	}
	return m
}

// sendUnanswered sends a request for the lock "a" through the filter f, and waits until the node
// has granted it. The client receives no response from then on.
func (d *driver) sendUnanswered(r Request, f filter) int {
	var isSent atomic.Bool
	d.proxy.setFilter(func(c *proxyConn, m wire.Message) wire.Message {
		if m.Type() == wire.TypeAcquire {
			isSent.Store(true)
		} else if isSent.Load() {
			return nil
		}
		return f(c, m)
	})
	id := d.send(r)
	d.fixture.awaitLock("a", 1, 0)
	return id
}

// unnumberedGrant checks that a client does not mistake a single slot for several, even if the
// hold is being broken or the lease has outlived its session.
func unnumberedGrant(fx *fixture) {
	hold := Request{Op: "lock", Names: []string{"a"}, Slots: 2, Count: 2}
	lease := Request{Op: "lease", Name: "a", TTLMillis: longTTL.Milliseconds(), Slots: 2, Count: 2}
	d := fx.connect(longTTL)
	d.call(lock("opens the session"))
	d.proxy.setFilter(grantOneSlot)
	for _, r := range []Request{hold, lease} {
		d.callWantError(r, "unsupported")
		fx.awaitLock("a", 0, 0)
	}

	id := d.sendUnanswered(hold, grantOneSlot)
	fx.must(fx.otherClient.Break(fx.stepContext(), "a", fx.holder("a").Token, client.BreakOptions{Grace: time.Hour}))
	d.proxy.reset(grantOneSlot)
	d.wantError(id, "unsupported")
	fx.awaitLock("a", 0, 0)

	sendInLostSession := func(f filter) int {
		d = fx.connect(shortTTL)
		d.call(lock("witness"))
		id := d.sendUnanswered(lease, f)
		fx.awaitLock("witness", 0, 0)
		d.proxy.reset(f)
		return id
	}
	id = sendInLostSession(grantOneSlot)
	d.wantError(id, "unsupported")
	fx.awaitLock("a", 0, 0)
	id = sendInLostSession(passAll)
	checkEqual(fx, "a lease with all its slots is held", d.held(d.wantSuccess(id)), true)
}
