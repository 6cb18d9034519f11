package client

import (
	"cmp"
	"context"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// An Option says how a lock is asked for.
type Option func(*demand)

// A ReadOption says how something is read.
type ReadOption func(*reading)

// Shared asks for a reader's hold: any number of them at once, and no exclusive one beside them.
func Shared() Option { return func(d *demand) { d.ask.Mode = ModeShared } }

// Slots asks for one of limit slots. All who use the lock must name the same limit.
func Slots(limit int) Option {
	return func(d *demand) { d.ask.Mode, d.slots = ModeSlot, limit }
}

// MaxWait bounds the wait at the cluster too: when d has passed, ErrNotAcquired is returned.
func MaxWait(d time.Duration) Option { return func(o *demand) { o.ask.Wait = d } }

// Reentrant lets a call enter a lock again if its ctx derives from the Context of that lock and the
// lock is still held. Each entry needs its own Unlock. Any other call waits as usual.
func Reentrant() Option { return func(d *demand) { d.ask.Reentrant = true } }

// LockDelay keeps the name taken for d, at most a minute, if the hold ends because its session expired, so that what the
// old holder had sent can arrive before there is a new one.
func LockDelay(d time.Duration) Option { return func(o *demand) { o.ask.Delay = d } }

// Value is shown to whoever looks at the lock, up to 64 KiB.
func Value(v []byte) Option { return func(d *demand) { d.ask.Value = v } }

// SlotCount asks for n slots at once, together with Slots. A request waits until so many are free for it, and holds none meanwhile.
func SlotCount(n int) Option { return func(d *demand) { d.count = n } }

// Priority lets a request stand before all with a lower one, from 0 to 100. It takes nothing from who holds the lock.
func Priority(p int) Option { return func(d *demand) { d.priority = p } }

// Under says that the request is made by a command that runs under the hold of a token, which is in its LOCKD_TOKEN: so that a deadlock with the
// hold is found. A ctx that comes from Lock.Context says the same by itself.
func Under(token uint64) Option { return func(d *demand) { d.ask.Parent = token } }

// OnBreak is called, in a goroutine of its own, as soon as an operator breaks the hold. It lasts until BrokenError.Until, or until Unlock. Client.Close
// waits for f, so f must not call it.
func OnBreak(f func(*BrokenError)) Option { return func(d *demand) { d.steer().onBreak = f } }

// StopOnBreak ends the Context of a hold at once when an operator breaks it, so that what runs under it can end within the grace. Without it the
// Context lasts for the grace.
func StopOnBreak() Option { return func(d *demand) { d.steer().stopOnBreak = true } }

// Prepare is called while the request waits, in a goroutine of its own, if the holder has chosen it to be the next one: see Lock.HandOver. When f
// returns, the holder is told that this one is ready. The ctx of f ends with that of the request. Client.Close waits for f, so f must not call it.
func Prepare(f func(context.Context)) Option { return func(d *demand) { d.steer().prepare = f } }

// InSession asks within a session other than the default one.
func InSession(s *Session) Option { return func(d *demand) { d.session = s } }

// OnQueued is called once, in a goroutine of its own, when the request has to wait. The call returns only after f has.
func OnQueued(f func(Queued)) Option { return func(d *demand) { d.onQueued = f } }

// Stale reads what the asked node knows, without asking the others. It is faster and may be old.
func Stale() ReadOption { return func(r *reading) { r.stale = true } }

// Most bounds how many holders and how many waiters Get tells, from 1 to 1000.
func Most(n int) ReadOption { return func(r *reading) { r.most = n } }

// HeldBy lists only locks with a holder whose identity contains a text. With this and the next two options a Summary tells of the first holder
// that all of them fit.
func HeldBy(text string) ReadOption {
	return func(r *reading) { r.selects, r.holder = true, text }
}

// HeldOn lists only locks with a holder on a host, named with or without its domain.
func HeldOn(host string) ReadOption {
	return func(r *reading) { r.selects, r.host = true, host }
}

// HeldFor lists only locks with a holder that has held them for so long at least.
func HeldFor(d time.Duration) ReadOption {
	return func(r *reading) { r.selects, r.heldFor = true, d }
}

// AfterName lists only locks whose names come after this one, for a list in pages.
func AfterName(name string) ReadOption { return func(r *reading) { r.afterName = name } }

// AfterIndex lists only sessions that were opened after the one with this SessionInfo.Index, for a list in pages.
func AfterIndex(index uint64) ReadOption { return func(r *reading) { r.afterIndex = index } }

// Queued tells what stands before a request that waits.
type Queued struct {
	Ahead   int      // waiters before it, in the longest of its queues
	Holders []Holder // who holds the lock by then; empty if that could not be read
}

// demand is what the options make of a request for a lock.
type demand struct {
	op       string
	ask      wire.Acquire
	slots    int  // of ask, not checked yet
	count    int  // the same
	priority int  // the same
	atLeast  bool // AtLeast was given
	session  *Session
	onQueued func(Queued)
	steering *steering
}

// steering is what a hold, or a request for it, does when somebody steers it.
type steering struct {
	onBreak     func(*BrokenError)
	stopOnBreak bool
	prepare     func(context.Context)
	yieldAfter  time.Duration // 0: the default
}

var noSteering steering

func (d *demand) steer() *steering {
	if d.steering == nil {
		d.steering = &steering{}
	}
	return d.steering
}

// or returns what there is, to be read.
func (s *steering) or() *steering { return cmp.Or(s, &noSteering) }

// reading is what the options make of a read.
type reading struct {
	stale bool
	most  int
	lease LeaseID // if not zero, Get returns only this lease among the holders

	selects      bool // of a list: by the fields below
	holder, host string
	heldFor      time.Duration

	afterName  string
	afterIndex uint64
}
