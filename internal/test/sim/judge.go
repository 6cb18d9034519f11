package sim

import (
	"slices"
	"time"

	"github.com/lockd/lockd/internal/test/model"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// judge knows what is committed, and judges everything else by it. See the package's documentation.
type judge struct {
	w        *world
	table    *locktable.Table
	model    *model.Model
	clusters int            // how often a cluster has begun: what was granted in another one is not in the table
	log      []committed    // from entry 1 on
	hashes   []session.Hash // after each of them

	token    uint64 // the last one granted
	ended    map[session.Life]locktable.How
	spans    map[session.Life]time.Duration  // what a confirmation is good for
	outcomes map[requestName]locktable.Reply // of requests, once final
	asked    map[requestName]*locktable.Acquire
	renewed  map[session.Life]time.Duration // true time at which the newest KeepAlive was sent that a leader confirmed
	leases   map[uint64]time.Duration       // true time before which a lease must not run out, by its token
	broken   map[uint64]bool                // tokens whose hold somebody has asked to break
	taken    map[uint64]bool                // of those, at once: their holders may believe in them beside the next ones

	revokedAt map[uint64]time.Duration // by token: true time at which a recorded revocation was committed

	settledAt time.Duration // from then on nobody has a reason to lose a session
	resting   bool          // the workers begin nothing new
}

// requestName names a request of a session.
type requestName struct {
	life session.Life
	seq  uint64
}

type committed struct {
	term uint64
	data []byte
}

func newJudge(w *world) *judge {
	return &judge{
		w: w, table: locktable.NewTable(), model: model.New(), ended: map[session.Life]locktable.How{},
		spans: map[session.Life]time.Duration{}, outcomes: map[requestName]locktable.Reply{}, asked: map[requestName]*locktable.Acquire{},
		renewed: map[session.Life]time.Duration{}, leases: map[uint64]time.Duration{}, broken: map[uint64]bool{},
		taken: map[uint64]bool{}, revokedAt: map[uint64]time.Duration{}, settledAt: never,
	}
}

// index returns the last entry that was committed.
func (t *judge) index() uint64 { return uint64(len(t.log)) }

// over reports whether a session has ended.
func (t *judge) over(life session.Life) bool { return t.ended[life] != locktable.NotEnded }

// commit takes the next entry; without data it is no command.
func (t *judge) commit(term uint64, data []byte) {
	t.log = append(t.log, committed{term, data})
	index := t.index()
	if data != nil {
		t.apply(index, term, data)
	} else if err := t.table.Skip(index, term); err != nil {
		t.w.fail("entry %d: %v", index, err)
	}
	hash, _ := t.table.Hash()
	t.hashes = append(t.hashes, hash)
	t.w.trace.hash ^= hash[0]
}

// found takes the state that a cluster begins with: what there was before and one more entry.
func (t *judge) found(index, term uint64, data []byte) {
	if index != t.index()+1 {
		t.w.fail("a cluster is founded with entry %d, and the one before is %d", index, t.index())
		return
	}
	t.clusters++
	t.commit(term, data)
}

// goBack forgets what was committed after an entry: all nodes are lost, and a backup is all there is.
func (t *judge) goBack(index uint64) {
	if index < 1 || index > t.index() {
		t.w.fail("a backup is of entry %d, known are %d", index, t.index())
		return
	}
	log := t.log[:index]
	t.table, t.model = locktable.NewTable(), model.New()
	for i, e := range log {
		at := uint64(i) + 1
		if e.data == nil {
			_ = t.table.Skip(at, e.term) // it was skipped before
			continue
		}
		cmd, err := locktable.Decode(e.data)
		if err == nil {
			_, err = t.table.Apply(at, e.term, e.data)
		}
		if err != nil {
			t.w.fail("entry %d: %v", at, err)
			return
		}
		t.model.Apply(at, e.term, cmd, t.table.Clock())
	}
	t.log, t.hashes = slices.Clip(log), t.hashes[:len(log):len(log)]
	for terms := range t.table.Lives() {
		delete(t.ended, terms.Life) // it may have ended since; it ends once more now
	}
	for life := range t.spans {
		if _, _, there := t.table.Session(life); !there && t.ended[life] == locktable.NotEnded {
			t.ended[life] = locktable.Forgotten
		}
	}
	clear(t.leases)
	clear(t.revokedAt)
}

// compare checks that a node that has applied an entry is in the state that everybody is in (invariant 8).
func (t *judge) compare(node int, table *locktable.Table) {
	index, _ := table.Index()
	if index < 1 || index > t.index() {
		t.w.fail("node %d has applied entry %d of %d", node, index, t.index())
		return
	}
	if hash, _ := table.Hash(); hash != t.hashes[index-1] {
		t.w.fail("node %d is in another state after entry %d", node, index)
	}
}

func (t *judge) apply(index, term uint64, data []byte) {
	t.w.stats.Commits++
	cmd, err := locktable.Decode(data)
	if err != nil {
		t.w.fail("entry %d: %v", index, err)
		return
	}
	applied, err := t.table.Apply(index, term, data)
	if err != nil {
		t.w.fail("%v", err)
		return
	}
	t.agree(index, term, cmd, applied)
	if c := t.table.Cost(); t.table.Version() > 1 && (c.Records > locktable.EntryRecordsMax || c.Bytes > locktable.EntryBytesMax || c.Steps > locktable.EntryStepsMax) {
		t.w.fail("entry %d, %s: it took %+v", index, describe(cmd), c)
	}
	t.w.tracef("%d (%d) %s → %d token %d", index, term, describe(cmd), applied.Reply.Code, applied.Reply.Token)
	if clock, now := t.table.Clock(), t.w.now; clock > now+now/100+time.Millisecond {
		t.w.fail("cluster time %v is ahead of real time", clock)
	}
	// The effects come first: what time has to do is done before the command, and what a grant is the reply to follows it.
	for _, effect := range applied.Effects {
		t.effect(effect)
	}
	t.reply(cmd, applied.Reply)
	t.beliefs()
}

// agree checks that the naive machine does the same (invariants 4 and 6: the order of grants, and one outcome of each request).
func (t *judge) agree(index, term uint64, cmd locktable.Command, got locktable.Applied) {
	stamp := t.table.Clock() // it is by the same stamp, or the clock was there before
	reply, effects := t.model.Apply(index, term, cmd, stamp)
	if reply != got.Reply || !slices.Equal(effects, got.Effects) {
		t.w.fail("entry %d, %s: the table answers %+v with %+v, the naive one %+v with %+v", index, describe(cmd), got.Reply, got.Effects, reply, effects)
	}
}
