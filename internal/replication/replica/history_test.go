package replica_test

import (
	"fmt"
	"io"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// history is a Raft log, together with the results of applying it to an in-memory reference table.
type history struct {
	entries []raft.Entry
	replies []locktable.Reply          // one per entry; zero for entries that are not commands
	states  map[raft.Index]stateDigest // after each entry
	table   *locktable.Table           // after the last entry
	configs map[raft.Index][]string    // voter addresses after each entry
}

type stateDigest struct {
	hash  session.Hash
	count int
}

func configOf(addresses ...string) raft.Config {
	var c raft.Config
	for i, a := range addresses {
		c.Voters = append(c.Voters, raft.Peer{ID: raft.PeerID{Node: raft.NodeID(i + 1), Incarnation: 1}, Address: a})
	}
	return c
}

// newHistory generates n random entries. Several sessions acquire, wait for and release a few
// locks. Occasionally a session closes, the configuration changes or a new leader appends a no-op.
func newHistory(seed uint64, n int) *history {
	h := &history{states: map[raft.Index]stateDigest{}, configs: map[raft.Index][]string{}, table: locktable.NewTable()}
	rng := rand.New(rand.NewPCG(seed, 7))
	refs := map[int]session.Ref{}
	seqs := map[session.Ref]uint64{}
	voters := []string{"a", "b", "c"}
	h.add(raft.KindConfig, configOf(voters...).AppendBinary(nil), voters)
	h.add(raft.KindNoop, nil, voters)
	for len(h.entries) < n {
		client := rng.IntN(5)
		ref, isOpen := refs[client]
		header := locktable.Header{Stamp: time.Duration(len(h.entries)) * time.Second / 10}
		switch op := rng.IntN(40); {
		case !isOpen:
			index := uint64(len(h.entries) + 1)
			open := &locktable.Open{
				Header: header,
				ID:     session.ID{byte(client + 1), byte(index), byte(index >> 8)},
				TTL:    time.Minute,
			}
			h.add(raft.KindCommand, locktable.Encode(open), voters)
			refs[client] = session.Ref{ID: open.ID, Index: index}
		case op == 0:
			h.add(raft.KindCommand, locktable.Encode(&locktable.Close{Header: header, Session: ref}), voters)
			delete(refs, client)
		case op == 1:
			voters = append(voters[:1:1], fmt.Sprint(len(h.entries)))
			h.add(raft.KindConfig, configOf(voters...).AppendBinary(nil), voters)
		case op == 2:
			h.add(raft.KindNoop, nil, voters)
		case op == 3:
			h.add(raft.KindCommand, locktable.Encode(&locktable.Tick{Header: header, Term: 1}), voters)
		default:
			seqs[ref]++
			h.add(raft.KindCommand,
				h.request(rng, header, locktable.Request{Session: ref, Seq: seqs[ref], Acked: seqs[ref] - 1}), voters)
		}
	}
	return h
}

func (h *history) request(rng *rand.Rand, header locktable.Header, req locktable.Request) []byte {
	name := fmt.Sprintf("name-%d", rng.IntN(12))
	if rng.IntN(2) == 0 {
		if view, ok := h.table.Lock(name, 1); ok && len(view.Holders) > 0 {
			req.Session = view.Holders[0].Session
			return locktable.Encode(
				&locktable.Release{Header: header, Request: req, Name: name, Token: view.Holders[0].Token},
			)
		}
	}
	return locktable.Encode(&locktable.Acquire{
		Header: header, Request: req, Names: []string{name}, Mode: locktable.Exclusive, Owner: req.Seq,
		Wait: time.Duration(rng.IntN(3)) * 5 * time.Second, Delay: time.Duration(rng.IntN(2)) * time.Second,
		Value: make([]byte, rng.IntN(64)),
	})
}

func (h *history) add(kind raft.Kind, data []byte, voters []string) {
	at := raft.Position{Index: raft.Index(len(h.entries) + 1), Term: 1}
	h.entries = append(h.entries, raft.NewEntry(at, kind, data))
	var reply locktable.Reply
	if kind == raft.KindCommand {
		applied, err := h.table.Apply(uint64(at.Index), uint64(at.Term), data)
		if err != nil {
			panic(err)
		}
		reply = applied.Reply
	}
	h.replies = append(h.replies, reply)
	hash, count := h.table.Hash()
	h.states[at.Index] = stateDigest{hash, count}
	h.configs[at.Index] = voters
}

func (h *history) last() raft.Index { return raft.Index(len(h.entries)) }

// batch returns the entries lo through hi as a Raft batch.
func (h *history) batch(lo, hi raft.Index) raft.Batch {
	entries := h.entries[lo-1 : hi]
	config := configOf(h.configs[hi]...)
	return raft.Batch{Entries: entries, Results: make([]any, len(entries)), Config: config}
}

// apply applies the entries lo through hi and compares the replies with the reference.
func (h *history) apply(t testing.TB, r *replica.Replica, lo, hi raft.Index) {
	t.Helper()
	b := h.batch(lo, hi)
	r.Apply(b)
	for i, result := range b.Results {
		outcome, _ := result.(*replica.Outcome)
		if command := b.Entries[i].Kind() == raft.KindCommand; command != (outcome != nil) {
			t.Fatalf("entry %d of kind %v has outcome %+v, want an outcome for commands only", b.Entries[i].Index(),
				b.Entries[i].Kind(), result)
		}
		if outcome == nil {
			continue
		}
		if diff := cmp.Diff(h.replies[int(lo)+i-1], outcome.Reply); diff != "" {
			t.Fatalf("reply to entry %d (-want +got):\n%s", b.Entries[i].Index(), diff)
		}
		if outcome.Started.IsZero() || outcome.Ended.Before(outcome.Started) {
			t.Fatalf("entry %d: invalid apply interval from %v to %v", b.Entries[i].Index(), outcome.Started,
				outcome.Ended)
		}
	}
}

// check compares the replica's state with the reference state at the same entry.
func (h *history) check(t testing.TB, r *replica.Replica) {
	t.Helper()
	var hash session.Hash
	var count int
	var index uint64
	r.View(func(table *locktable.Table) {
		hash, count = table.Hash() // safe because the test has no concurrent readers
		index, _ = table.Index()
	})
	at := r.AppliedIndex()
	if at == 0 && index == 0 {
		return
	}
	if uint64(at) != index {
		t.Fatalf("applied index = %d, but the table is at %d", at, index)
	}
	if want := h.states[at]; hash != want.hash || count != want.count {
		t.Fatalf("after entry %d: got hash %v of %d records, want %v of %d", at, hash, count, want.hash, want.count)
	}
}

// checkHead checks that a checkpoint matches the reference state and configuration at its index.
func (h *history) checkHead(t testing.TB, head checkpoint.Head) {
	t.Helper()
	if head.Index == 0 {
		return
	}
	if want := h.states[head.Index]; head.Hash != want.hash || head.Count != want.count {
		t.Fatalf("checkpoint at entry %d: got hash %v of %d records, want %v of %d", head.Index, head.Hash, head.Count,
			want.hash, want.count)
	}
	var got []string
	for _, v := range head.Config.Voters {
		got = append(got, v.Address)
	}
	if diff := cmp.Diff(h.configs[head.Index], got); diff != "" {
		t.Fatalf("configuration at entry %d (-want +got):\n%s", head.Index, diff)
	}
}

func mustOpen(t testing.TB, o replica.Options) *replica.Replica {
	t.Helper()
	r, err := replica.Open(o)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// snapshotOf flushes the replica and returns its snapshot.
func snapshotOf(t testing.TB, r *replica.Replica) (raft.SnapshotMeta, []byte) {
	t.Helper()
	if err := r.FlushAll(); err != nil {
		t.Fatal(err)
	}
	s, err := r.Snapshot()
	if err != nil {
		t.Fatal(err)
	}
	b, err := io.ReadAll(s)
	if err != nil {
		t.Fatal(err)
	}
	meta := s.Mark()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	return meta, b
}
