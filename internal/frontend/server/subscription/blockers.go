package subscription

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
)

const (
	// maxTracedLocks is the number of locks whose traced waits are followed at a time. Each uses at
	// most 20 KiB for its holds.
	maxTracedLocks = 512
	// maxTracedWaits is the number of traced waits that are followed for one lock.
	maxTracedWaits = 1024
)

// blockers records the holds that end while traced requests wait, so that a client can link the
// span of its wait to all of them. Only the goroutine that applies entries uses it.
type blockers struct {
	locks map[string]*tracedLock
	waits map[waitKey]*tracedWait
}

type waitKey struct{ sessionIndex, seq uint64 }

type tracedWait struct {
	index uint64        // entry that queued the request
	since time.Duration // cluster time of that entry
	names []string
}

type tracedLock struct {
	waits map[*tracedWait]struct{}
	holds []endedHold // in no particular order
}

type endedHold struct {
	token, index uint64 // index is that of the entry that ended the hold
	since, until time.Duration
	trace        wire.TraceContext
}

// record notes the traced waits that start in an entry, and the holds that end during such waits.
func (b *blockers) record(a replica.Applied) {
	for i := range a.Events {
		switch e := &a.Events[i]; {
		case e.Kind == locktable.WaitStarted && wire.MetadataTrace(e.Metadata).IsSampled():
			b.addWait(e, uint64(a.Index))
		case e.Kind == locktable.HoldEnded && b.locks[e.Name] != nil:
			b.locks[e.Name].addHold(endedHold{
				token: e.Token, index: uint64(a.Index), since: e.Since, until: e.At,
				trace: holdTrace(e.WorkEnd, e.Metadata),
			})
		}
	}
}

// holdTrace returns the span of a hold if its release has reported one, and otherwise the span of
// its request. The result does not keep the metadata in memory.
func holdTrace(end *locktable.WorkEnd, metadata []byte) wire.TraceContext {
	if span := end.OrZero().HoldSpan; span != nil {
		return span
	}
	return slices.Clone(wire.MetadataTrace(metadata))
}

func (b *blockers) addWait(e *locktable.Event, index uint64) {
	if b.locks == nil {
		b.locks, b.waits = make(map[string]*tracedLock), make(map[waitKey]*tracedWait)
	}
	l := b.locks[e.Name]
	if l == nil && len(b.locks) < maxTracedLocks {
		l = &tracedLock{waits: make(map[*tracedWait]struct{})}
		b.locks[e.Name] = l
	}
	if l == nil || len(l.waits) == maxTracedWaits {
		return
	}
	key := waitKey{e.Session.Index, e.Seq}
	w := b.waits[key]
	if w == nil {
		w = &tracedWait{index: index, since: e.Since}
		b.waits[key] = w
	}
	w.names = append(w.names, e.Name)
	l.waits[w] = struct{}{}
}

// addHold adds a traced hold. If the list is full, it keeps the longest of the holds for which a
// current request has waited.
func (l *tracedLock) addHold(h endedHold) {
	if h.trace == nil {
		return
	}
	if len(l.holds) == 2*wire.MaxBlockers {
		oldest := h.index
		for w := range l.waits {
			oldest = min(oldest, w.index)
		}
		l.holds = slices.DeleteFunc(l.holds, func(h endedHold) bool { return h.index <= oldest })
		slices.SortFunc(l.holds, func(a, b endedHold) int { return cmp.Compare(b.until-b.since, a.until-a.since) })
		l.holds = l.holds[:min(len(l.holds), wire.MaxBlockers)]
	}
	l.holds = append(l.holds, h)
}

// of returns the holds for which the request of a WaitEnded effect has waited, in token order.
func (b *blockers) of(t *locktable.Table, e *locktable.Effect) (list []wire.Blocker) {
	w := b.waits[waitKey{e.Session.Index, e.Seq}]
	if w == nil {
		return nil
	}
	add := func(token uint64, trace wire.TraceContext, since, until time.Duration) {
		if trace != nil {
			list = append(list, wire.Blocker{Token: token, Trace: trace, Blocked: max(until-max(since, w.since), 0)})
		}
	}
	for _, name := range w.names {
		for _, h := range b.locks[name].holds {
			if h.index > w.index {
				add(h.token, h.trace, h.since, h.until)
			}
		}
		if e.Reply.Code != locktable.Granted {
			v, _ := t.LockHolders(name, wire.MaxBlockers)
			for _, h := range v.Holders {
				add(h.Token, holdTrace(h.WorkEnd, h.Metadata), h.Since, t.Clock())
			}
		}
	}
	// A hold of several locks is listed once for each, and its entries are equal.
	slices.SortFunc(list, func(a, b wire.Blocker) int {
		return cmp.Or(cmp.Compare(b.Blocked, a.Blocked), cmp.Compare(a.Token, b.Token))
	})
	list = slices.CompactFunc(list, func(a, b wire.Blocker) bool { return a.Token == b.Token })
	list = list[:min(len(list), wire.MaxBlockers)]
	slices.SortFunc(list, func(a, b wire.Blocker) int { return cmp.Compare(a.Token, b.Token) })
	return list
}

// forget drops the waits that have ended in an entry.
func (b *blockers) forget(a replica.Applied) {
	if len(b.waits) == 0 {
		return
	}
	for i := range a.Effects {
		if e := &a.Effects[i]; e.Kind == locktable.WaitEnded {
			b.removeWait(waitKey{e.Session.Index, e.Seq})
		}
	}
	for i := range a.Events {
		if e := &a.Events[i]; e.Kind == locktable.WaitFailed { // it has no effect if its session has ended
			b.removeWait(waitKey{e.Session.Index, e.Seq})
		}
	}
}

func (b *blockers) removeWait(key waitKey) {
	w := b.waits[key]
	if w == nil {
		return
	}
	delete(b.waits, key)
	for _, name := range w.names {
		delete(b.locks[name].waits, w)
		if len(b.locks[name].waits) == 0 {
			delete(b.locks, name)
		}
	}
}
