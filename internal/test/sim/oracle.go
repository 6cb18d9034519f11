package sim

import (
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/model"
	"github.com/lockd/lockd/session"
)

// oracle applies every committed entry to its own lock table and to the reference model, and checks
// the nodes and clients against that state. The package documentation lists the checks.
type oracle struct {
	env   *environment
	table *locktable.Table
	model *model.Model
	// incarnations counts how often a cluster has been created, either initially or from a backup.
	// Holds granted before the latest restore may be missing from table.
	incarnations int
	log          []logEntry     // committed entries, starting at index 1
	hashes       []session.Hash // state hash after each entry of log

	lastToken  uint64 // most recently granted token
	endReasons map[session.Ref]locktable.EndReason
	// renewalPeriods records how long one confirmed keepalive keeps each session alive.
	renewalPeriods map[session.Ref]time.Duration
	// outcomes records the final outcome of each request.
	outcomes       map[requestID]locktable.Reply
	queuedRequests map[requestID]*locktable.Acquire
	// lastConfirmedKeepAlive records, for each session, the virtual time at which its latest
	// confirmed keepalive was sent.
	lastConfirmedKeepAlive map[session.Ref]time.Duration
	// leaseDeadlines maps a lease's token to the earliest virtual time at which it may expire.
	leaseDeadlines map[uint64]time.Duration
	// brokenTokens is the set of tokens for which a break was requested.
	brokenTokens map[uint64]bool
	// forceBrokenTokens is the subset of brokenTokens whose break was immediate. These holds may
	// overlap with the next hold of the same lock.
	forceBrokenTokens map[uint64]bool

	// revokedAt maps a token to the virtual time at which its revocation was committed.
	revokedAt map[uint64]time.Duration

	settledAt   time.Duration // no session may be lost after this time
	windingDown bool          // workers start no new calls
}

// requestID identifies a request by its session and sequence number.
type requestID struct {
	ref session.Ref
	seq uint64
}

type logEntry struct {
	term uint64
	data []byte
}

func newOracle(env *environment) *oracle {
	o := &oracle{
		env:                    env,
		endReasons:             map[session.Ref]locktable.EndReason{},
		renewalPeriods:         map[session.Ref]time.Duration{},
		outcomes:               map[requestID]locktable.Reply{},
		queuedRequests:         map[requestID]*locktable.Acquire{},
		lastConfirmedKeepAlive: map[session.Ref]time.Duration{},
		leaseDeadlines:         map[uint64]time.Duration{},
		brokenTokens:           map[uint64]bool{},
		forceBrokenTokens:      map[uint64]bool{},
		revokedAt:              map[uint64]time.Duration{},
		settledAt:              never,
	}
	o.resetState()
	return o
}

// index returns the index of the last committed entry.
func (o *oracle) index() uint64 { return uint64(len(o.log)) }

// hasEnded reports whether the session has ended.
func (o *oracle) hasEnded(ref session.Ref) bool { return o.endReasons[ref] != locktable.NotEnded }

// commit appends and applies the next entry. Entries that are not commands have nil data.
func (o *oracle) commit(term uint64, data []byte) {
	o.log = append(o.log, logEntry{term, data})
	index := o.index()
	if data != nil {
		o.apply(index, term, data)
	} else if err := o.table.Skip(index, term); err != nil {
		o.env.fail("entry %d: %v", index, err)
	}
	hash, _ := o.table.Hash()
	o.hashes = append(o.hashes, hash)
	o.env.trace.hash ^= hash[0]
}

// bootstrap commits the entry that starts a cluster incarnation. The entry must directly follow the
// existing log.
func (o *oracle) bootstrap(index, term uint64, data []byte) {
	if index != o.index()+1 {
		o.env.fail("cluster bootstrapped at index %d, but the last committed index is %d", index, o.index())
		return
	}
	o.incarnations++
	o.commit(term, data)
}

// resetState replaces the table and the model with those of a new cluster.
func (o *oracle) resetState() {
	o.table, o.model = locktable.NewTable(), model.New()
	o.table.RaiseToMinVersion()
	o.model.RaiseToMinVersion()
}

// rollBack discards the entries after index. It is called when all nodes are lost and a backup at
// that index is restored.
func (o *oracle) rollBack(index uint64) {
	if index < 1 || index > o.index() {
		o.env.fail("backup has index %d, want 1 to %d", index, o.index())
		return
	}
	log := o.log[:index]
	o.resetState()
	for i, e := range log {
		entryIndex := uint64(i) + 1
		if e.data == nil {
			_ = o.table.Skip(entryIndex, e.term) // cannot fail: it succeeded on commit
			continue
		}
		cmd, err := locktable.Decode(e.data)
		if err == nil {
			_, err = o.table.Apply(entryIndex, e.term, e.data)
		}
		if err != nil {
			o.env.fail("entry %d: %v", entryIndex, err)
			return
		}
		o.model.Apply(entryIndex, e.term, cmd, o.table.Clock())
	}
	o.log, o.hashes = slices.Clip(log), o.hashes[:len(log):len(log)]
	for params := range o.table.LiveSessions() {
		delete(o.endReasons, params.Life) // the restore revives the session and ends it again
	}
	for ref := range o.renewalPeriods {
		if _, _, exists := o.table.Session(ref); !exists && o.endReasons[ref] == locktable.NotEnded {
			o.endReasons[ref] = locktable.Forgotten
		}
	}
	clear(o.leaseDeadlines)
	clear(o.revokedAt)
}

// checkState checks that a node's table has the same hash as the oracle's table had at the same
// index.
func (o *oracle) checkState(node int, table *locktable.Table) {
	index, _ := table.Index()
	if index < 1 || index > o.index() {
		o.env.fail("node %d applied index %d, want 1 to %d", node, index, o.index())
		return
	}
	if hash, _ := table.Hash(); hash != o.hashes[index-1] {
		o.env.fail("state of node %d differs from the oracle's after entry %d", node, index)
	}
}

func (o *oracle) apply(index, term uint64, data []byte) {
	o.env.stats.Commits++
	cmd, err := locktable.Decode(data)
	if err != nil {
		o.env.fail("entry %d: %v", index, err)
		return
	}
	applied, err := o.table.Apply(index, term, data)
	if err != nil {
		o.env.fail("%v", err)
		return
	}
	o.checkAgainstModel(index, term, cmd, applied)
	if c := o.table.Cost(); c.Records > locktable.MaxEntryRecords || c.Bytes > locktable.MaxEntryBytes ||
		c.Steps > locktable.MaxEntrySteps {
		o.env.fail("entry %d, %s: cost %+v exceeds the limit per entry", index, describe(cmd), c)
	}
	o.env.tracef("%d (%d) %s → %d token %d", index, term, describe(cmd), applied.Reply.Code, applied.Reply.Token)
	if clock, now := o.table.Clock(), o.env.now; clock > now+now/100+time.Millisecond {
		o.env.fail("cluster time %v is ahead of virtual time", clock)
	}
	// Check the effects before the reply. Expirations take place before the command runs, so a
	// grant in the reply may depend on them.
	for _, effect := range applied.Effects {
		o.checkEffect(effect)
	}
	o.checkReply(cmd, applied.Reply)
	o.checkClientHolds()
}

// checkAgainstModel applies cmd to the reference model and checks that the reply and effects match
// the table's. This verifies the order of grants and that each request has one outcome.
func (o *oracle) checkAgainstModel(index, term uint64, cmd locktable.Command, got locktable.Applied) {
	// Pass the table's clock as the timestamp. It equals the entry's timestamp, unless the clock
	// was already later, in which case the timestamp has no effect.
	stamp := o.table.Clock()
	reply, effects := o.model.Apply(index, term, cmd, stamp)
	if reply != got.Reply || !slices.Equal(effects, got.Effects) {
		o.env.fail("entry %d, %s: got reply %+v with effects %+v, want the model's %+v with %+v",
			index, describe(cmd), got.Reply, got.Effects, reply, effects)
	}
}
