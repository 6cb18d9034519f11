package server

import (
	"strings"
	"sync/atomic"
	"unsafe"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// stateMost is how many holders, and how many waiters, are told of one lock, as to other readers.
const stateMost = 1000

// pattern is a name, or what names begin with.
type pattern struct {
	name   string
	prefix bool
}

func (p pattern) matches(name string) bool {
	return name == p.name || p.prefix && strings.HasPrefix(name, p.name)
}

// watcher is told what happens to some locks. It knows how far it was told, and takes the rest from the log of events when its connection has room. When
// the log of events does not go back that far, it is told how the locks are now.
type watcher struct {
	pattern
	wake func()        // lets tell be called
	due  atomic.Uint64 // number of the first record for it since tell was called; 0: there is none, and wake was not called
	asks atomic.Bool   // it is to hear how far it was told, too

	// The fields below belong to who calls tell.
	next    uint64            // number of the record to go on with
	unread  bool              // tell had more than there was room for
	resync  wire.ResyncReason // not 0: the state is to be told, from its beginning
	telling bool              // the state
	told    string            // while telling: the locks up to this name were told
	state   []*wire.Changed   // read, and not told yet
	kept    int               // bytes of it, about
	owes    bool              // AllTold
}

// notify tells that a record may be for the watcher.
func (w *watcher) notify(number uint64) {
	if w.due.CompareAndSwap(0, number) {
		w.wake()
	}
}

// tell appends what the watcher is to be told next, and reports whether there is more. It is called by one goroutine at a time.
func (w *watcher) tell(b []byte, of *watches) (_ []byte, more bool) {
	nothing := of.checked.Load() // before due: up to there it has everything
	if due := w.due.Swap(0); due != 0 {
		nothing = due
	}
	w.owes = w.asks.Swap(false) || w.owes // behind due: confirm sets it before
	if !w.unread {
		w.next = max(w.next, nothing)
	}
	w.unread = true
	for len(b) < of.room {
		if w.resync != 0 {
			b = appendFrame(b, &wire.Resync{Reason: w.resync, Index: of.applied()})
			w.resync, w.telling, w.told, w.state, w.kept, w.next = 0, true, "", nil, 0, of.log.end()
		}
		if len(w.state) > 0 {
			b = appendFrame(b, w.state[0])
			w.kept -= bytesOf(w.state[0])
			w.state[0], w.state = nil, w.state[1:]
			continue
		}
		index := of.applied()
		var at standing
		switch b, at = w.follow(b, of.log, of.room); {
		case at == gone:
			w.resync = wire.Behind
		case at == full:
			return b, true
		case w.telling:
			b = w.read(b, of)
		default:
			if w.owes {
				b = appendFrame(b, &wire.Changed{Kind: wire.AllTold, Index: index, Clock: of.clock()})
			}
			w.owes, w.unread = false, false
			return b, false
		}
	}
	return b, true
}

func appendFrame(b []byte, m wire.Message) []byte {
	b, err := wire.Append(b, m)
	if err != nil {
		panic(err) // the lock table has checked what it holds
	}
	return b
}

// standing is how far a watcher has got in the log of events.
type standing uint8

const (
	underWay standing = iota
	unframed          // the next event for it has no frame
	full              // it has no room for the next one
	atEnd
	gone // what it needs is not there any more
)

// follow appends the frames of what happened to the locks of the watcher, up to most bytes.
func (w *watcher) follow(b []byte, h *eventLog, most int) (_ []byte, at standing) {
	for at == underWay || at == unframed {
		if at == unframed {
			h.frame(w.next)
		}
		b, at = w.pass(b, h, most)
	}
	return b, at
}

// pass looks at a few records.
func (w *watcher) pass(b []byte, h *eventLog, most int) ([]byte, standing) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if w.next < h.first {
		return b, gone
	}
	for range turnMost {
		if w.next == h.next {
			return b, atEnd
		}
		r := h.at(w.next)
		if w.matches(r.Name) && (!w.telling || r.Name <= w.told) {
			switch {
			case r.frame == nil:
				return b, unframed
			case len(b) > 0 && len(b)+len(r.frame) > most:
				return b, full
			}
			b = append(b, r.frame...)
		}
		w.next++
	}
	return b, underWay
}

// read loads the next page of locks for a resync. No entry is applied while it reads the table. It
// first appends the pending events of the locks already sent, so that all pages are consistent with
// one index. Later events of the new page are sent as they occur.
func (w *watcher) read(b []byte, of *watches) []byte {
	of.view(func(t *locktable.Table) {
		// The table is ahead of the event log between a snapshot's installation and Installed.
		index, _ := t.Index()
		of.log.reach(index)
		const most = 1 << 30 // it is what has happened since a moment ago
		var at standing
		if b, at = w.follow(b, of.log, most); at != atEnd {
			return
		}
		names, all := []string{w.name}, true
		if w.prefix {
			names = t.NamesAfter(w.name, w.told, of.atOnce)
			all = len(names) < of.atOnce
		}
		for _, name := range names {
			if len(w.state) > stateMost {
				all = false
				break
			}
			for _, c := range stateOf(t, name) {
				w.state = append(w.state, c)
				w.kept += bytesOf(c)
			}
			w.told = name
		}
		w.telling, w.owes = !all, w.owes || all
	})
	return b
}

func bytesOf(c *wire.Changed) int { return int(unsafe.Sizeof(*c)) + len(c.Value) + len(c.Metadata) }

// stateOf returns how a lock is, as the events that have brought it there.
func stateOf(t *locktable.Table, name string) (state []*wire.Changed) {
	v, ok := t.Lock(name, stateMost)
	if !ok {
		return nil
	}
	index, _ := t.Index()
	add := func(e locktable.Event) {
		e.Name = name
		state = append(state, changedOf(&e, revision{index: index}))
	}
	if v.Fixed {
		add(locktable.Event{Kind: locktable.SlotsSet, At: t.Clock(), Mode: locktable.Slot, Slots: v.Limit})
	}
	for _, h := range v.Holders {
		if h.Ended != locktable.NotEnded { // only its lock-delay is left
			continue
		}
		e := locktable.Event{
			Kind: locktable.HoldBegan, At: h.Since, Session: h.Session, Owner: h.Owner, Mode: h.Mode, Since: h.Since, Token: h.Token,
			Value: h.Value, Metadata: h.Metadata,
		}
		add(e)
		if h.Broken != nil {
			e.Kind, e.At, e.Broken = locktable.BreakBegan, h.Broken.At, h.Broken
			add(e)
		}
	}
	for _, q := range v.Waiters {
		add(locktable.Event{
			Kind: locktable.WaitBegan, At: q.Since, Session: q.Session, Owner: q.Owner, Mode: q.Mode, Since: q.Since, Seq: q.Seq,
			Value: q.Value, Metadata: q.Metadata,
		})
	}
	if more := v.Held - len(v.Holders) + v.Queue - len(v.Waiters); more > 0 && len(state) > 0 {
		state[len(state)-1].More = uint64(more)
	}
	return state
}
