package client

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// EventKind says what happened to a lock. Its String is a word.
type EventKind = locktypes.EventKind

// What happens to a lock. A later release may know more.
const (
	EventGranted  = locktypes.HoldBegan
	EventEnded    = locktypes.HoldEnded  // of a hold; Event.How tells how
	EventWaiting  = locktypes.WaitBegan  // a request stands in the queue
	EventGaveUp   = locktypes.WaitFailed // a request has left the queue without a grant; Event.Reason tells why
	EventValueSet = locktypes.ValueSet   // the holder has replaced its value
	EventBreaking = locktypes.BreakBegan // an operator breaks the hold: it ends at Event.Until, or before
	EventSlotsSet = locktypes.SlotsSet   // an operator has set the number of slots

	// EventResync voids what was told before; Event.Reason tells why, if nobody has asked for it. What follows with Event.Current is how the locks are now, until
	// EventCurrent says that this was all.
	EventResync  = locktypes.Resync
	EventCurrent = locktypes.AllTold
)

// Revision is a position in the stream of events. It is valid on every node.
//
// From EventResync until just before EventCurrent, revisions have a zero Incarnation. The state is
// incomplete at those positions, so a watch that resumes from one starts the resync again.
type Revision struct {
	Incarnation [16]byte // of the cluster: another one after a restore
	Index       uint64   // of the log
	Place       uint64   // of the event among those of the index
}

// String returns the revision as ParseRevision reads it.
func (r Revision) String() string {
	if r.Place == math.MaxUint64 {
		return fmt.Sprintf("%x-%d", r.Incarnation, r.Index)
	}
	return fmt.Sprintf("%x-%d.%d", r.Incarnation, r.Index, r.Place)
}

// ParseRevision reads what Revision.String has written.
func ParseRevision(s string) (Revision, error) {
	wrong := fmt.Errorf("%w: %q is no revision, such as that of an event", ErrInvalid, s)
	incarnation, rest, ok := strings.Cut(s, "-")
	index, place, exact := strings.Cut(rest, ".")
	r := Revision{Place: math.MaxUint64}
	id, err := hex.DecodeString(incarnation)
	if !ok || err != nil || copy(r.Incarnation[:], id) != len(r.Incarnation) || len(id) != len(r.Incarnation) {
		return Revision{}, wrong
	}
	if r.Index, err = strconv.ParseUint(index, 10, 64); err != nil {
		return Revision{}, wrong
	}
	if exact {
		if r.Place, err = strconv.ParseUint(place, 10, 64); err != nil {
			return Revision{}, wrong
		}
	}
	return r, nil
}

// Event is something that happened to a lock.
type Event struct {
	Kind     EventKind
	Name     string // of the lock. A hold or a wait of several has an event for each
	Revision Revision
	At       time.Time // when it happened, by the clock of this machine
	Current  bool      // nothing has happened: it is so now, since At

	Person             // who holds it, or did, or waits
	Session  SessionID // zero for a lease
	Owner    uint64    // within the session
	Mode     Mode
	Since    time.Time // when the hold or the wait began
	Token    uint64    // of a hold
	How      How       // EventEnded
	Reason   string    // why a wait ended, such as "timed out" or "already held"; the reason of a resync or break
	By       string    // who breaks the hold, or has
	Until    time.Time // EventBreaking
	Slots    int       // EventSlotsSet
	Value    []byte
	Metadata []byte

	// More is how many others hold the lock or wait for it, after the last of those that are told: of a lock with thousands of them only the
	// first are. It is 0 but where Current is set.
	More int
}

// A WatchOption says what to watch.
type WatchOption func(*watch)

// Prefix watches all locks whose names begin with the name.
func Prefix() WatchOption { return func(w *watch) { w.ask.Prefix = true } }

// Current begins with how the locks are: EventResync, their holders and waiters, EventCurrent.
func Current() WatchOption { return func(w *watch) { w.ask.State = true } }

// After resumes a watch after the event with revision r. It has no effect together with Current.
func After(r Revision) WatchOption { return func(w *watch) { w.at = r } }

// OnBegun is called once, as soon as the watch is in force: whoever reads a lock from then on misses nothing that happens to it afterwards. The watch goes on
// when f returns.
func OnBegun(f func()) WatchOption { return func(w *watch) { w.onBegun = f } }

// OnStartRevision is like OnBegun, and passes f the revision at which the watch starts. A program
// that stops before its first event can resume from that revision with After.
func OnStartRevision(f func(Revision)) WatchOption { return func(w *watch) { w.onStart = f } }

const (
	opWatch   = "watch"
	opObserve = "observe"

	// watchSilence is how long a node may be silent. It says something every 3 s, as long as it knows that it misses nothing.
	watchSilence = 8 * time.Second
)

// watch is one who watches, over one node after the other.
type watch struct {
	c       *Client
	ask     wire.Watch
	at      Revision
	syncing bool      // EventResync was yielded, and not yet EventCurrent
	clock   time.Time // at which cluster time was 0
	yield   func(Event, error) bool
	stopped bool // yield does not want more
	steady  bool // the present connection was of use
	begun   bool // one was
	onBegun func()
	onStart func(Revision)
}

// Watch yields what happens to a lock from now on, in the order of the log, each event once, until ctx ends. An error ends it. It goes on over
// another node when one fails. Who is so slow, or away for so long, that the nodes have forgotten what comes next gets EventResync and how the locks
// are now. The loop may take its time: events wait at the node.
func (c *Client) Watch(ctx context.Context, name string, opts ...WatchOption) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		w := &watch{c: c, ask: wire.Watch{ID: 1, Trace: traceOf(ctx), Name: name}, yield: yield}
		for _, o := range opts {
			o(w)
		}
		ctx, cancel := c.bound(ctx)
		defer cancel()
		if err := w.run(ctx); err != nil && !w.stopped {
			yield(Event{}, err)
		}
	}
}

// run watches until ctx ends, yield wants no more, or the cluster refuses for good.
func (w *watch) run(ctx context.Context) error {
	passed := make(map[uint64]error) // nodes that are passed over, and what they have said
	for attempt := 0; ; attempt++ {
		l, err := w.c.dir.aside(ctx, passed, w.c.cfg.RequestTimeout)
		if err == nil {
			w.steady = false
			err = w.follow(ctx, l)
			if w.steady {
				attempt = 0
			}
		}
		e, told := errors.AsType[*Error](err)
		switch {
		case w.stopped:
			return nil
		case ctx.Err() != nil:
			return (&Error{Known: true, Err: context.Cause(ctx)}).of(opWatch, w.ask.Name)
		case l == nil:
			round, ok := errors.AsType[*roundError](err)
			if ok && round.refused || !w.begun && errors.Is(err, ErrVersion) { // else some are being upgraded, and will be back
				return asUnavailable(err).of(opWatch, w.ask.Name)
			}
			clear(passed)
		case told && e.final() && wire.Code(e.Code) != wire.Unsupported:
			return e.of(opWatch, w.ask.Name)
		case told && wire.Code(e.Code) != wire.TooSlow: // that is about this side
			passed[l.welcome.Node] = e
			continue
		case !told:
			w.c.log.LogAttrs(ctx, slog.LevelInfo, "a watch goes on over another connection", slog.String("endpoint", l.endpoint), slog.Any("error", err))
			w.c.dir.outcome(l.endpoint, err)
		}
		pause(ctx, attempt, retryPause, retryPauseMax)
	}
}

// follow watches over one connection, and returns why that is over.
func (w *watch) follow(ctx context.Context, l *link) error {
	defer l.close()
	stop := context.AfterFunc(ctx, l.close)
	defer stop()
	w.ask.Incarnation, w.ask.Index, w.ask.Place = w.at.Incarnation, w.at.Index, w.at.Place
	ask, err := wire.Append(nil, &w.ask)
	if err != nil {
		return &Error{Code: uint16(wire.Invalid), Known: true, Err: joined(ErrInvalid, err)}
	}
	if _, err := l.conn.Write(ask); err != nil {
		return err
	}
	for !w.stopped {
		if err := l.conn.SetReadDeadline(time.Now().Add(watchSilence)); err != nil {
			return err
		}
		m, err := l.reader.Read()
		if err == nil {
			err = w.take(m, l)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// take handles a message from the node.
func (w *watch) take(m wire.Message, l *link) error {
	switch m := m.(type) {
	case *wire.Goodbye:
		return refusal(m, l.endpoint)
	case *wire.Failure:
		if m.Code == wire.Unsupported {
			m.Text = "this node runs an older release of lockd, which cannot be watched: upgrade it"
		}
		return failure(m, l.endpoint)
	case *wire.Nodes:
		w.c.dir.told(l, m)
	case *wire.Reply:
		w.accepted(m, l.welcome.Incarnation)
	case *wire.Resync:
		w.syncing, w.ask.State = true, true // until the state is complete, a new connection requests it again
		w.at = Revision{Index: m.Index, Place: math.MaxUint64}
		e := Event{Kind: EventResync, Revision: w.at, At: time.Now()}
		if m.Reason != wire.AskedFor {
			e.Reason = m.Reason.String()
		}
		w.send(e)
	case *wire.Changed:
		w.changed(m, l.welcome.Incarnation)
	}
	return nil
}

// accepted handles the node's reply to the watch request.
func (w *watch) accepted(m *wire.Reply, incarnation wire.ID) {
	w.tell(m.Clock)
	switch {
	case w.ask.State:
		w.at = Revision{Index: m.Index, Place: math.MaxUint64}
	case w.at.Index == 0:
		w.at = Revision{Incarnation: incarnation, Index: m.Index, Place: math.MaxUint64}
	}
	if !w.begun && w.onBegun != nil {
		w.onBegun()
	}
	if !w.begun && w.onStart != nil {
		w.onStart(w.at)
	}
	w.steady, w.begun = true, true
}

// changed handles an event or a progress notification.
func (w *watch) changed(m *wire.Changed, incarnation wire.ID) {
	at := Revision{incarnation, m.Index, m.Place}
	if m.Place == 0 {
		at.Place = math.MaxUint64
	}
	if m.Kind != wire.AllTold || m.Index >= w.at.Index || w.at.Incarnation != incarnation {
		w.at = at
	}
	if m.Kind == wire.AllTold {
		w.tell(m.Clock)
		if w.syncing {
			w.syncing, w.ask.State = false, false
			w.send(Event{Kind: EventCurrent, Revision: w.at, At: time.Now()})
		}
		return
	}
	if m.Place != 0 && w.clock.Add(m.Clock).After(time.Now()) { // the node had not heard how late it is
		w.tell(m.Clock)
	}
	if w.syncing {
		at.Incarnation = wire.ID{} // see Revision
	}
	e := Event{
		Kind: m.Kind, Name: m.Name, Revision: at, At: w.clock.Add(m.Clock), Current: m.Place == 0, Person: person(m.Metadata),
		Session: SessionID(m.Life.Public()), Owner: m.Owner, Mode: m.Mode, Since: w.clock.Add(m.Since), Token: m.Token, How: m.How,
		Value: m.Value, Metadata: m.Metadata, More: int(m.More),
		Reason: m.Reason, By: m.By, Slots: int(m.Slots),
	}
	if m.Until != 0 {
		e.Until = w.clock.Add(m.Until)
	}
	if m.Code != 0 {
		e.Reason = m.Code.String()
	}
	w.send(e)
}

// tell takes cluster time as it is now.
func (w *watch) tell(clock time.Duration) { w.clock = time.Now().Add(-clock) }

func (w *watch) send(e Event) { w.stopped = w.stopped || !w.yield(e, nil) }

// Observe yields who leads an election, and then every change: another leader, another value, and a Leader without a Token when nobody leads. An
// error ends it.
func (c *Client) Observe(ctx context.Context, name string) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		var now, told Leader
		first, syncing := true, false
		for e, err := range c.Watch(ctx, name, Current()) {
			switch {
			case err != nil:
				yield(Leader{}, asError(err).of(opObserve, name))
				return
			case e.Kind == EventResync:
				now, syncing = Leader{}, true
			case e.Kind == EventCurrent:
				syncing = false
			case e.Mode != ModeExclusive:
			case e.Kind == EventGranted, e.Kind == EventValueSet:
				now = Leader{
					Identity: e.Identity, Host: e.Host, Session: e.Session, Token: e.Token, Value: e.Value, Since: max(time.Since(e.Since), 0),
				}
			case e.Kind == EventEnded && e.Token == now.Token:
				now = Leader{}
			}
			if syncing || !first && now.Token == told.Token && bytes.Equal(now.Value, told.Value) {
				continue
			}
			if first, told = false, now; !yield(now, nil) {
				return
			}
		}
	}
}
