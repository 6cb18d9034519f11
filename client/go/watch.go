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

// An EventKind identifies the type of an [Event].
//
// The values are [EventGranted], [EventEnded], [EventWaiting], [EventGaveUp], [EventValueSet],
// [EventBreaking], [EventSlotsSet], [EventResync] and [EventCurrent].
type EventKind = locktypes.EventKind

// Event kinds. Later versions may add more, so ignore kinds that you do not recognize.
const (
	// EventGranted reports that the lock was granted.
	EventGranted = locktypes.HoldStarted

	// EventEnded reports that a hold ended. The How field contains the reason.
	EventEnded = locktypes.HoldEnded

	// EventWaiting reports that a request was queued.
	EventWaiting = locktypes.WaitStarted

	// EventGaveUp reports that a request left the queue without a grant. The Reason field contains
	// the cause.
	EventGaveUp = locktypes.WaitFailed

	// EventValueSet reports that a holder replaced its value.
	EventValueSet = locktypes.ValueSet

	// EventBreaking reports that an operator started to break a hold. The hold ends no later than
	// the time in the Until field.
	EventBreaking = locktypes.BreakStarted

	// EventSlotsSet reports that an operator changed the number of slots.
	EventSlotsSet = locktypes.SlotsSet

	// EventResync starts a snapshot of the watched locks. Discard any state built from earlier
	// events. The events that follow have the Current field set and describe the existing holders
	// and waiters. The Reason field explains the resync, unless it was requested with [Current].
	EventResync = locktypes.Resync

	// EventCurrent ends the snapshot that EventResync started.
	EventCurrent = locktypes.Progress
)

// A Revision is a position in the event stream. It is valid on every node of the cluster.
//
// [EventResync] and the snapshot events that follow it have revisions with a zero Incarnation. A
// watch that resumes from such a revision receives the whole snapshot again. A watch that resumes
// from the revision of [EventCurrent] receives only later changes.
type Revision struct {
	Incarnation [16]byte // random ID that changes when the cluster is restored
	Index       uint64   // log index
	Place       uint64   // position among the events with the same Index; math.MaxUint64 means after all
}

// String returns the revision in the format that [ParseRevision] accepts.
func (r Revision) String() string {
	if r.Place == math.MaxUint64 {
		return fmt.Sprintf("%x-%d", r.Incarnation, r.Index)
	}
	return fmt.Sprintf("%x-%d.%d", r.Incarnation, r.Index, r.Place)
}

// ParseRevision parses the output of [Revision.String].
func ParseRevision(s string) (Revision, error) {
	errMalformed := fmt.Errorf("%w: malformed revision %q (use the revision of an event)", ErrInvalid, s)
	incarnation, rest, ok := strings.Cut(s, "-")
	index, position, hasPosition := strings.Cut(rest, ".")
	r := Revision{Place: math.MaxUint64}
	id, err := hex.DecodeString(incarnation)
	if !ok || err != nil || copy(r.Incarnation[:], id) != len(r.Incarnation) || len(id) != len(r.Incarnation) {
		return Revision{}, errMalformed
	}
	if r.Index, err = strconv.ParseUint(index, 10, 64); err != nil {
		return Revision{}, errMalformed
	}
	if hasPosition {
		if r.Place, err = strconv.ParseUint(position, 10, 64); err != nil {
			return Revision{}, errMalformed
		}
	}
	return r, nil
}

// An Event describes a change to a lock. Its times are converted to the local clock.
type Event struct {
	Kind EventKind

	// Name is the name of the lock. A hold or request for several locks produces one event for
	// each.
	Name string

	Revision Revision

	// At is the time of the change.
	At time.Time

	// Current is true if the event is part of a snapshot. It then describes state that has existed
	// since At, rather than a new change.
	Current bool

	Person            // the holder or waiter
	Session SessionID // zero for a lease
	Owner   uint64    // distinguishes callers within the session
	Mode    Mode

	// Since is the time at which the hold was granted or the request was queued. Unlike the Since
	// fields of [Holder], [Waiter] and [Leader], it is a timestamp.
	Since time.Time

	Token uint64    // fencing token; 0 for a queued request
	How   EndReason // reason the hold ended, for EventEnded

	// Reason explains a resync, a break, or the end of a wait, such as "timed out" or "already
	// held".
	Reason string

	By       string    // name of the operator who broke the hold
	Until    time.Time // end of the grace period, for EventBreaking
	Slots    int       // new number of slots, for EventSlotsSet
	Value    []byte
	Metadata []byte

	// More is the number of holders and waiters that the snapshot omits after this one. Snapshots
	// are truncated for locks with thousands of them. More is 0 unless Current is true.
	More int

	// Origin describes the holder or waiter.
	Origin Origin

	// ByAccount is the authenticated identity of the operator, whereas By is self-reported. See
	// BrokenError.Account.
	ByAccount string
}

// A WatchOption configures [Client.Watch].
type WatchOption func(*watcher)

// Prefix watches all locks whose names start with the name passed to Watch.
func Prefix() WatchOption { return func(w *watcher) { w.request.Prefix = true } }

// Current starts the watch with a snapshot: [EventResync], an event for each existing holder and
// waiter, and then [EventCurrent].
func Current() WatchOption { return func(w *watcher) { w.request.InitialState = true } }

// omitWaiters is a WatchOption that lets the node omit the waiters and their events.
func omitWaiters(w *watcher) { w.request.OmitWaiters = true }

// After resumes a watch after the event with revision r. It is ignored if [Current] is also set.
func After(r Revision) WatchOption { return func(w *watcher) { w.revision = r } }

// OnStart registers f to be called once, when the watch is established. If the caller reads a
// lock's state in f or later, the watch delivers every change made after that read. No events are
// delivered until f returns.
func OnStart(f func()) WatchOption { return func(w *watcher) { w.onStart = f } }

// OnStartRevision is like [OnStart] but passes f the revision at which the watch starts. A process
// that exits before its first event can resume from that revision with [After].
func OnStartRevision(f func(Revision)) WatchOption { return func(w *watcher) { w.onStartRevision = f } }

const (
	opWatch   = "watch"
	opObserve = "observe"

	// watchIdleTimeout is how long a watch waits for a message before it fails over. A node that is
	// up to date sends a progress notification every 3 seconds.
	watchIdleTimeout = 8 * time.Second
)

// A watcher is the state of one watch. It persists across connections.
type watcher struct {
	c               *Client
	request         wire.Watch
	revision        Revision
	syncing         bool      // between EventResync and EventCurrent
	epoch           time.Time // local time that corresponds to cluster time 0
	yield           func(Event, error) bool
	stopped         bool // yield returned false
	accepted        bool // the current node accepted the watch
	everAccepted    bool // any node has accepted the watch
	onStart         func()
	onStartRevision func(Revision)
}

// Watch returns an iterator over the events of the named lock. The watch starts when the iteration
// starts. Each event is delivered once, in log order.
//
// The iteration ends after yielding an error, which happens when ctx is canceled or the cluster
// rejects the watch. If a node fails, the watch resumes on another node.
//
// The loop body may block, because the node buffers events. If the watcher falls so far behind that
// its next event has been discarded, it receives [EventResync], followed by the current state.
func (c *Client) Watch(ctx context.Context, name string, opts ...WatchOption) iter.Seq2[Event, error] {
	return func(yield func(Event, error) bool) {
		w := &watcher{c: c, request: wire.Watch{ID: 1, Trace: encodeTrace(ctx), Name: name}, yield: yield}
		for _, opt := range opts {
			opt(w)
		}
		ctx, cancel := c.cancelOnClose(ctx)
		defer cancel()
		if err := w.run(ctx); err != nil && !w.stopped {
			yield(Event{}, err)
		}
	}
}

// run watches until ctx is canceled, yield returns false, or the cluster rejects the watch
// permanently.
func (w *watcher) run(ctx context.Context) error {
	if err := w.c.followReleases(ctx, w.c.releases.mark()); err != nil {
		return (&Error{Known: true, Err: err}).withOp(opWatch, w.request.Name)
	}
	excluded := make(map[uint64]error) // nodes that rejected the watch, with their errors
	for attempt := 0; ; attempt++ {
		l, err := w.c.dir.connectToFollower(ctx, excluded, w.c.cfg.RequestTimeout)
		if err == nil {
			w.accepted = false
			err = w.stream(ctx, l)
			if w.accepted {
				attempt = 0
			}
		}
		e, fromNode := errors.AsType[*Error](err)
		switch {
		case w.stopped:
			return nil
		case ctx.Err() != nil:
			return (&Error{Known: true, Err: context.Cause(ctx)}).withOp(opWatch, w.request.Name)
		case l == nil:
			if connErr, ok := errors.AsType[*connectError](err); ok && connErr.rejected {
				return asUnavailable(err).withOp(opWatch, w.request.Name)
			}
			clear(excluded)
		case fromNode && e.isPermanent():
			return e.withOp(opWatch, w.request.Name)
		case fromNode && wire.Code(e.Code) != wire.TooSlow: // TooSlow is not a node failure
			excluded[l.welcome.Node] = e
			continue
		case !fromNode:
			w.c.log.post(func(log *slog.Logger) {
				log.InfoContext(ctx, "watch connection lost; reconnecting", "endpoint", l.endpoint, "error", err)
			})
			w.c.dir.recordResult(l.endpoint, err)
		}
		backoff(ctx, attempt, retryBackoff, maxRetryBackoff)
	}
}

// stream runs the watch on one link and returns the error that ended it.
func (w *watcher) stream(ctx context.Context, l *link) error {
	defer l.close()
	stop := context.AfterFunc(ctx, l.close)
	defer stop()
	w.request.Incarnation = w.revision.Incarnation
	w.request.Index, w.request.Position = w.revision.Index, w.revision.Place
	frame, err := wire.Append(nil, &w.request)
	if err != nil {
		return &Error{Code: uint16(wire.Invalid), Known: true, Err: wrapBoth(ErrInvalid, err)}
	}
	if _, err := l.conn.Write(frame); err != nil {
		return err
	}
	for !w.stopped {
		if err := l.conn.SetReadDeadline(time.Now().Add(watchIdleTimeout)); err != nil {
			return err
		}
		m, err := l.reader.Read()
		if err == nil {
			err = w.handleMessage(m, l)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// handleMessage handles a message from the node.
func (w *watcher) handleMessage(m wire.Message, l *link) error {
	switch m := m.(type) {
	case *wire.Goodbye:
		return goodbyeError(m, l.endpoint)
	case *wire.Failure:
		return failureError(m, l.endpoint)
	case *wire.Nodes:
		w.c.dir.updateNodes(l, m)
	case *wire.Reply:
		w.handleAccepted(m, l.welcome.Incarnation)
	case *wire.Resync:
		// If the connection breaks before the snapshot is complete, request it again.
		w.syncing, w.request.InitialState = true, true
		w.revision = Revision{Index: m.Index, Place: math.MaxUint64}
		e := Event{Kind: EventResync, Revision: w.revision, At: time.Now()}
		if m.Reason != wire.ResyncRequested {
			e.Reason = m.Reason.String()
		}
		w.send(e)
	case *wire.Changed:
		w.handleChanged(m, l.welcome.Incarnation)
	}
	return nil
}

// handleAccepted handles the node's reply to the watch request.
func (w *watcher) handleAccepted(m *wire.Reply, incarnation wire.ID) {
	w.syncClock(m.Clock)
	switch {
	case w.request.InitialState:
		w.revision = Revision{Index: m.Index, Place: math.MaxUint64}
	case w.revision.Index == 0:
		w.revision = Revision{Incarnation: incarnation, Index: m.Index, Place: math.MaxUint64}
	}
	if !w.everAccepted && w.onStart != nil {
		w.onStart()
	}
	if !w.everAccepted && w.onStartRevision != nil {
		w.onStartRevision(w.revision)
	}
	w.accepted, w.everAccepted = true, true
}

// handleChanged handles an event or a progress notification.
func (w *watcher) handleChanged(m *wire.Changed, incarnation wire.ID) {
	revision := Revision{incarnation, m.Index, m.Position}
	if m.Position == 0 {
		revision.Place = math.MaxUint64
	}
	if m.Kind != wire.Progress || m.Index >= w.revision.Index || w.revision.Incarnation != incarnation {
		w.revision = revision
	}
	if m.Kind == wire.Progress {
		w.syncClock(m.Clock)
		if w.syncing {
			w.syncing, w.request.InitialState = false, false
			w.send(Event{Kind: EventCurrent, Revision: w.revision, At: time.Now()})
		}
		return
	}
	// If the event appears to be in the future, the cluster time that the node reported earlier was
	// out of date, so synchronize the clock with the event's time.
	if m.Position != 0 && w.epoch.Add(m.Clock).After(time.Now()) {
		w.syncClock(m.Clock)
	}
	if w.syncing {
		revision.Incarnation = wire.ID{} // a watch that resumes from here receives the snapshot again
	}
	d := decodeDescription(m.Metadata)
	e := Event{
		Kind:     m.Kind,
		Name:     m.Name,
		Revision: revision,
		At:       w.epoch.Add(m.Clock),
		Current:  m.Position == 0,
		Person:   d.person(),
		Session:  SessionID(m.Session.Public()),
		Owner:    m.Owner,
		Mode:     m.Mode,
		Since:    w.epoch.Add(m.StartedAt),
		Token:    m.Token,
		How:      m.EndReason,
		Value:    m.Value,
		Metadata: m.Metadata,
		More:     int(m.Omitted),
		Reason:   m.Reason,
		By:       m.Operator,
		Slots:    int(m.Slots),

		Origin:    d.origin(m.Account),
		ByAccount: m.OperatorAccount,
	}
	if m.BreakDeadline != 0 {
		e.Until = w.epoch.Add(m.BreakDeadline)
	}
	if m.Code != 0 {
		e.Reason = m.Code.String()
	}
	w.send(e)
}

// syncClock records the current cluster time, which is used to convert event times.
func (w *watcher) syncClock(clusterTime time.Duration) { w.epoch = time.Now().Add(-clusterTime) }

func (w *watcher) send(e Event) { w.stopped = w.stopped || !w.yield(e, nil) }

// Observe returns an iterator over the leaders of the named election. It yields the current leader
// first, and then yields again whenever the leader or its value changes. A [Leader] with a zero
// Token means that there is no leader. The iteration stops after the first error.
func (c *Client) Observe(ctx context.Context, name string) iter.Seq2[Leader, error] {
	return func(yield func(Leader, error) bool) {
		var leader, lastReported Leader
		first, syncing := true, false
		for e, err := range c.Watch(ctx, name, Current(), omitWaiters) {
			switch {
			case err != nil:
				yield(Leader{}, asError(err).withOp(opObserve, name))
				return
			case e.Kind == EventResync:
				leader, syncing = Leader{}, true
			case e.Kind == EventCurrent:
				syncing = false
				if c.isRetained(ctx, name, leader) {
					leader = Leader{}
				}
			case e.Mode != ModeExclusive:
			case e.Kind == EventGranted, e.Kind == EventValueSet:
				leader = Leader{
					Identity: e.Identity,
					Host:     e.Host,
					Session:  e.Session,
					Token:    e.Token,
					Value:    e.Value,
					Since:    max(time.Since(e.Since), 0),
				}
			case e.Kind == EventEnded && e.Token == leader.Token:
				leader = Leader{}
			}
			unchanged := leader.Token == lastReported.Token && bytes.Equal(leader.Value, lastReported.Value)
			if syncing || (!first && unchanged) {
				continue
			}
			first, lastReported = false, leader
			if !yield(leader, nil) {
				return
			}
		}
	}
}

// isRetained reports whether the hold of an apparent leader remains only for its minimum hold time.
// Events show such a hold as a lease. It returns false if the cluster does not respond.
func (c *Client) isRetained(ctx context.Context, name string, leader Leader) bool {
	if leader.Token == 0 || leader.Session != (SessionID{}) {
		return false
	}
	info, _ := c.Get(ctx, name, Limit(1))
	return len(info.Holders) > 0 && info.Holders[0].Token == leader.Token && info.Holders[0].Retained != EndUnknown
}
