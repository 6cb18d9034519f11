package acceptance

import (
	"cmp"
	"fmt"
	"slices"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/access"
	"github.com/lockd/lockd/lockd"
)

// oracle applies the replicated log to its own lock table and compares the result with the holds
// that clients claim. It is safe for concurrent use.
//
// Every response takes hostLatency to reach a client, and fake time advances only when all
// goroutines are blocked. The oracle therefore has each entry before any client sees its effect.
type oracle struct {
	w *workload

	mu          sync.Mutex // guards the fields below
	table       *locktable.Table
	entries     []lockd.Entry       // The entries that table contains.
	hashes      map[uint64][16]byte // State hash by log index.
	lastApplied [nodeCount]uint64   // Last index applied by each node.
	events      []logEvent
	grants      map[uint64]*grant // Keyed by token.
	wasResized  map[string]bool   // Semaphores whose limit an operator has set.
	maxSlots    map[string]int    // Highest limit that each semaphore has had.
	failedWaits []failedWait
	sessions    map[string]*loggedSession // Keyed by public ID.
	clock       logClock
	latest      moment // Time of the latest command.

	claims          []*claim // Claims that are valid or ended recently.
	minHoldClaims   []*claim // Claims with a minimum hold time.
	highestToken    uint64   // Highest token returned to any client.
	watchers        []*watchCheck
	forecasts       []expiryForecast
	delayedReleases []delayedRelease

	queuedAt    map[requestID]moment
	undoneToken uint64                   // Token of the last grant that its client has undone.
	lastResults map[string]client.Result // Result of the last run of each lock, if it is unambiguous.
	runs        map[requestID]*loggedRun
	jobs        map[string]*loggedJob

	highestTokens    map[string]uint64 // Like highestToken, for each lock.
	writes           map[keyValue]*keyWrite
	observedAt       map[string]time.Time // Start of the latest gateway request that returned a lock's state.
	resourceVersions map[keyValue]string  // The write that each version of a Lease identifies.
}

// logEvent is an event as watchers must receive it.
type logEvent struct {
	watchEvent
	appliedAt time.Time // Time at which the first node applied it.
}

// grant is a hold according to the log.
type grant struct {
	work
	token       uint64
	host        string
	names       []string
	mode        client.Mode
	lease       client.LeaseID // Zero for a session lock.
	limits      map[string]int // Upper bound of the slots of each name at the time of the grant.
	session     string         // Public ID; empty for a lease.
	isCandidate bool           // The holder campaigned in an election.
	start, end  moment
	// endedAt is zero while the lock is held.
	endedAt   time.Time
	endReason client.EndReason
	broken    bool // A break was applied, with or without --now.
	brokenNow bool
	successor uint64 // Token of the lease that took this one over.
	handover  bool   // The holder nominated a successor.
	// restoredAt is the time of a restore after the grant, or zero.
	restoredAt time.Time

	write       *keyWrite // Source of the value, if a Redis or Kubernetes client wrote it.
	isKey       bool
	isUnlimited bool // The key has had no deadline at some point.
	// mayEndSooner is true if a request may have shortened the key or lease.
	mayEndSooner bool
	isRetained   bool // The lease was released with a delay.
	// isFinished is true for a lease that emulates the rest of a minimum hold after finished work.
	isFinished bool
	// endedRetained is true if the hold outlasted its holder until it ended.
	endedRetained bool
	liveness      client.LivenessState // State of the holder when its session expired.

	operators        []operator // Sources of all breaks that were applied.
	finalBreakReason string     // Reason of the break that was in effect when the hold ended.
}

// heldSince reports whether the hold started before t and has not ended.
func (g *grant) heldSince(t time.Time) bool { return g.start.appliedAt.Before(t) && g.endedAt.IsZero() }

func newOracle(w *workload) *oracle {
	return &oracle{
		w: w, hashes: map[uint64][16]byte{}, grants: map[uint64]*grant{}, maxSlots: map[string]int{},
		wasResized: map[string]bool{},
		sessions:   map[string]*loggedSession{}, highestTokens: map[string]uint64{}, writes: map[keyValue]*keyWrite{},
		observedAt: map[string]time.Time{}, resourceVersions: map[keyValue]string{},
		queuedAt: map[requestID]moment{}, lastResults: map[string]client.Result{},
		runs: map[requestID]*loggedRun{}, jobs: map[string]*loggedJob{},
	}
}

// onApplied is called for every entry that a node applies. It replays a new entry, and compares the
// state hash of an entry that another node has already applied.
func (o *oracle) onApplied(node int, e lockd.Entry) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if last := o.lastApplied[node]; last != 0 && e.Index > last+1 {
		o.w.count("snapshot installed")
		o.w.trace("fault: n%d skipped from index %d to %d with a snapshot", node+1, last, e.Index)
	}
	o.lastApplied[node] = e.Index
	o.clock.recordApplied(node, e.Index)
	if hash, seen := o.hashes[e.Index]; seen {
		if hash != e.Hash {
			o.w.fail("divergence", "", "n%d has a different state at index %d", node+1, e.Index)
		}
		return
	}
	o.hashes[e.Index] = e.Hash
	if err := o.apply(e); err != nil || o.table.Counter() != e.Token {
		o.w.fail("divergence", "", "replay of index %d reached token %d, want %d: %v",
			e.Index, o.table.Counter(), e.Token, err)
	}
}

func (o *oracle) apply(e lockd.Entry) error {
	if o.table == nil {
		// The initial state is not in the log, so create it here. The first entry is the empty
		// entry that a new leader appends.
		o.table = newInitialTable()
		initial := &locktable.Incarnate{Incarnation: [16]byte{1}, Seed: e.Token, Exact: true}
		e.Command = locktable.Encode(initial)
		_, err := o.replay(e)
		return err
	}
	if _, term := o.table.Index(); term != e.Term {
		o.w.count("leader changed")
		o.w.trace("fault: term %d starts at index %d", e.Term, e.Index)
	}
	e.Command = slices.Clone(e.Command)
	result, err := o.replay(e)
	if err != nil || len(e.Command) == 0 {
		return err
	}
	command, err := locktable.Decode(e.Command)
	if err != nil {
		return err
	}
	o.clock.recordClock(e.Index, e.Term, o.table.Clock())
	o.latest = moment{e.Index, o.table.Clock(), time.Now()}
	o.recordSessions(e.Index, command)
	o.recordCommand(command, result.Reply)
	o.recordRequest(command, result.Reply)
	for i := range result.Events {
		o.recordEvent(&result.Events[i], client.Revision{Index: e.Index, Place: uint64(i + 1)})
	}
	o.recordReplies(command, &result)
	return nil
}

// newInitialTable returns an empty table at the version of a new cluster.
func newInitialTable() *locktable.Table {
	t := locktable.NewTable()
	t.RaiseToMinVersion()
	return t
}

// replay applies an entry to the table without any checks.
func (o *oracle) replay(e lockd.Entry) (locktable.Applied, error) {
	o.entries = append(o.entries, e)
	if len(e.Command) == 0 {
		return locktable.Applied{}, o.table.Skip(e.Index, e.Term)
	}
	return o.table.Apply(e.Index, e.Term, e.Command)
}

func (o *oracle) recordCommand(command locktable.Command, reply locktable.Reply) {
	switch c := command.(type) {
	case *locktable.Break:
		if g := o.grants[c.Token]; g != nil && reply.Code == locktable.OK {
			g.broken, g.brokenNow = true, g.brokenNow || c.Now
			// The workload sets the reason to the name of the host that requested the break.
			o.w.trace("log: %s breaks %v token %d, now %t, grace %v", c.Reason, g.names, c.Token, c.Now, c.Grace)
			o.w.requirePermission(roleOf(c.Reason), access.Break, fmt.Sprint("break of ", g.names), g.names...)
			op := operator{By: c.By, Account: o.w.accountOf(c.Reason), Reason: c.Reason}
			g.operators = append(slices.Clip(g.operators), op)
			o.w.countIf(c.Now, "break now")
			o.w.countIf(!c.Now, "graceful break")
		}
	case *locktable.Nominate:
		if g := o.grants[c.Token]; g != nil && reply.Code == locktable.OK {
			g.handover = true
		}
	case *locktable.TakeLease:
		if g := o.grants[c.Token]; g != nil && reply.Code == locktable.Granted {
			g.successor = reply.Token
		}
	case *locktable.ReleaseLease:
		if g := o.grants[c.Token]; g != nil && reply.Deadline != 0 {
			g.isRetained, g.mayEndSooner = true, true
		}
	case *locktable.UpdateKeys:
		o.recordKeyUpdates(c, reply)
	case *locktable.EndBroken:
		o.w.countIf(reply.Code == locktable.OK, "break enforced")
	case *locktable.Acquire:
		if c.Priority > 0 && reply.Code == locktable.Queued {
			o.w.countIf(reply.Ahead+1 < o.table.Queued(c.Names[0]), "priority overtakes")
		}
	}
}

func (o *oracle) recordKeyUpdates(c *locktable.UpdateKeys, reply locktable.Reply) {
	index, _ := o.table.Index()
	o.w.countIf(reply.Index < index, "duplicate key update")
	for _, u := range c.Keys {
		o.w.trace("log %d: %v key %s token %d, TTL %v, value %.30q: %v",
			index, u.Action, u.Name, u.Token, u.TTL, u.Value, reply.Code)
		if u.Action == locktable.KeyRenew && reply.Code == locktable.OK {
			g := o.grants[u.Token]
			g.mayEndSooner, g.isUnlimited = true, g.isUnlimited || u.TTL == locktable.Forever
			if reply.Index == index {
				o.recordValue(g, u.Value)
			}
		}
	}
}

func (o *oracle) recordEvent(e *locktable.Event, rev client.Revision) {
	kind := client.EventKind(e.Kind)
	o.events = append(o.events, logEvent{
		watchEvent{kind: kind.String(), name: e.Name, token: e.Token, revision: rev}, time.Now(),
	})
	metadata, _ := wire.DecodeMetadata(e.Metadata) // A change of the slot limit has no metadata.
	host, at := metadata.Identity, moment{rev.Index, e.At, time.Now()}
	o.w.trace("log %d.%d: %s %v token %d, %v, %s", rev.Index, rev.Place, e.Name, kind, e.Token, e.Mode, host)
	switch e.Kind {
	case locktable.HoldStarted:
		o.w.requirePermission(roleOf(host), access.Hold, "a grant", e.Name)
		o.recordGrant(e, host, at)
	case locktable.HoldEnded:
		o.recordEnd(e, at)
		o.recordRunEnd(o.grants[e.Token], e.Name)
	case locktable.WaitStarted:
		o.w.requirePermission(roleOf(host), access.Hold, "a wait", e.Name)
		o.recordWait(e)
	case locktable.WaitFailed:
		o.w.countIf(e.Code == locktable.TimedOut, "wait timed out")
		wait := waitKind{e.Name, host, wire.Code(e.Code).String(), e.Mode}
		if e.Code != locktable.Granted { // A request that gets an item leaves the queue of its pool.
			o.failedWaits = append(o.failedWaits, failedWait{wait, at})
		}
	case locktable.ValueSet:
		o.w.count("value")
	case locktable.SlotsSet:
		o.w.count("slots changed")
		o.wasResized[e.Name] = true
	default:
	}
}

func (o *oracle) recordGrant(e *locktable.Event, host string, at moment) {
	g := o.grants[e.Token]
	if g == nil {
		metadata, _ := wire.DecodeMetadata(e.Metadata)
		g = &grant{
			token:       e.Token,
			host:        host,
			mode:        e.Mode,
			limits:      map[string]int{},
			session:     sessionText(publicID(e.Session)),
			isCandidate: metadata.Candidate,
			isFinished:  metadata.Finished,
			start:       at,
			startedAt:   o.latest,
		}
		o.grants[e.Token] = g
	}
	g.names = append(slices.Clip(g.names), e.Name)
	o.recordRunStart(g, e.Name)
	view, _ := o.table.Lock(e.Name, 100)
	if i := slices.IndexFunc(view.Holders, func(h locktable.Holder) bool { return h.Token == e.Token }); i >= 0 {
		h := view.Holders[i]
		g.lease, g.isKey, g.isUnlimited = client.LeaseID(h.Lease), h.IsKey, h.IsKey && h.Until == 0
		o.w.countIf(!h.IsKey && h.TTL > 0 && h.TTL < time.Second, "short lease")
		if h.IsKey {
			o.recordValue(g, h.Value)
		}
	}
	if e.Name == poolName { // The library releases a membership.
		g.allowed = []report{
			{result: client.Result{Outcome: client.OutcomeSucceeded}},
			{result: client.Result{Outcome: client.OutcomeInterrupted}},
		}
	}
	g.limits[e.Name] = int(view.Limit)
	if !view.Fixed {
		g.limits[e.Name] = max(g.limits[e.Name], maxOwnLimit)
	}
	o.maxSlots[e.Name] = max(o.maxSlots[e.Name], g.limits[e.Name])
	if view.Last.How == client.EndHandedOver {
		// A takeover keeps its slots even if the limit has been lowered since the original grant.
		g.limits[e.Name] = o.maxSlots[e.Name]
	}
}

// recordEnd records the end of a hold. The holder must already consider the hold invalid, unless it
// was broken with --now.
func (o *oracle) recordEnd(e *locktable.Event, at moment) {
	if view, _ := o.table.Lock(e.Name, 1); len(view.Holders) > 0 {
		o.w.countIf(view.Holders[0].Ended == client.EndExpired, "lock-delay")
	}
	g := o.grants[e.Token]
	if !g.endedAt.IsZero() {
		return
	}
	if e.WorkEnd.OrZero().Result == notStarted {
		o.w.count("run not started")
		g.result, g.releasedAt, o.undoneToken = notStarted, o.latest, g.token
	}
	g.end, g.endedAt, g.endReason = at, time.Now(), e.How
	g.endedRetained, g.liveness = e.Retained || g.isFinished, e.WorkEnd.OrZero().Liveness
	if e.Broken != nil {
		g.finalBreakReason = e.Broken.Reason
	}
	o.w.count("ended: " + e.How.String())
	o.w.countIf(g.write != nil && g.write.isAbandoned && e.How == client.EndReleased, "acquisition undone")
	o.w.countIf(g.isKey, "key ended: "+e.How.String())
	o.w.countIf(g.isKey && o.table.Queued(e.Name) > 0, "waiter behind a key")
	for _, c := range o.claims {
		if c.token == e.Token && c.hold.Err() == nil {
			o.checkLive(c)
		}
	}
}

// liveGrants returns the holds of a name that have not ended, oldest first.
func (o *oracle) liveGrants(name string) (live []grant) {
	o.mu.Lock()
	defer o.mu.Unlock()
	view, _ := o.table.Lock(name, 10)
	for _, h := range view.Holders {
		if g := o.grants[h.Token]; g != nil && g.endedAt.IsZero() {
			live = append(live, *g)
		}
	}
	return live
}

// grantsSince returns the holds that had not ended before t, oldest first.
func (o *oracle) grantsSince(t time.Time) (grants []grant) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, g := range o.grants {
		if g.endedAt.IsZero() || !g.endedAt.Before(t) {
			grants = append(grants, *g)
		}
	}
	slices.SortFunc(grants, func(a, b grant) int { return cmp.Compare(a.token, b.token) })
	return grants
}

// waiterCount returns the number of waiters for a name.
func (o *oracle) waiterCount(name string) int {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.table.Queued(name)
}

// grantOf returns a copy of a grant, or the zero grant if the log has none.
func (o *oracle) grantOf(token uint64) grant {
	o.mu.Lock()
	defer o.mu.Unlock()
	return *cmp.Or(o.grants[token], &grant{})
}

// describeLeftover describes a lock that is still held or awaited. It returns the empty string if
// there is none.
func (o *oracle) describeLeftover() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range o.table.Names("") {
		if view, _ := o.table.Lock(name, 1); view.Held+view.Queue > 0 {
			return fmt.Sprintf("%s has %d holders (newest token %d) and %d waiters after all work has ended",
				name, view.Held, view.Newest, view.Queue)
		}
	}
	return ""
}
