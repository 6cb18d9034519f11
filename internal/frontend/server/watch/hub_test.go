package watch

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/session"
)

// testNode is a lock table with a hub. Its limits are tiny, so that resyncs are frequent and span
// several pages.
type testNode struct {
	*Hub
	table *locktable.Table
}

func newTestNode() *testNode {
	n := &testNode{table: locktable.NewTable()}
	n.Hub = NewHub(100, func(f func(*locktable.Table)) { f(n.table) }, func() time.Duration { return n.table.Clock() })
	n.log.maxEvents, n.batchBytes, n.locksPerPage = 12, 200, 2
	return n
}

func (n *testNode) index() uint64 {
	index, _ := n.table.Index()
	return index
}

func (n *testNode) apply(t *testing.T, data []byte) locktable.Applied {
	t.Helper()
	applied, err := n.table.Apply(n.index()+1, 1, data)
	if err != nil {
		t.Fatal(err)
	}
	n.Publish(n.index(), n.table.Clock(), applied.Events)
	return applied
}

// installSnapshot replaces the node's state with a copy of src.
func (n *testNode) installSnapshot(t *testing.T, src *locktable.Table) {
	t.Helper()
	snapshot := src.All()
	loader, err := locktable.NewLoader(snapshot.Index, snapshot.Term, snapshot.Meta)
	for _, r := range snapshot.Records {
		err = errors.Join(err, loader.Add(r))
	}
	if err == nil {
		n.table, err = loader.Done(snapshot.Hash, snapshot.Count)
	}
	if err != nil {
		t.Fatal(err)
	}
	n.Reset(n.index())
}

// testLeader generates a log. It records all events and the state after each entry, which are the
// expected results for the clients.
type testLeader struct {
	*testNode
	entries [][]byte
	events  []*wire.Changed
	// states holds the state after each log entry. It maps the stateKey of each hold or wait to its
	// value.
	states   []map[string]string
	sessions []session.Ref
	seqs     []uint64          // last sequence number of each session
	holds    map[uint64]string // one lock name of each current hold, by token
}

func newTestLeader() *testLeader {
	return &testLeader{testNode: newTestNode(), holds: map[uint64]string{}, states: []map[string]string{{}}}
}

func (l *testLeader) propose(t *testing.T, cmd locktable.Command) locktable.Reply {
	t.Helper()
	data := locktable.Encode(cmd)
	locktable.SetStamp(data, time.Duration(len(l.entries))*time.Second)
	applied := l.apply(t, data)
	l.entries = append(l.entries, data)
	for i := range applied.Events {
		l.events = append(l.events, eventMessage(&applied.Events[i], revision{l.index(), uint64(i) + 1}))
	}
	state := map[string]string{}
	for _, name := range l.table.Names("") {
		for _, m := range lockState(l.table, name, false) {
			state[stateKey(m)] = string(m.Value)
		}
	}
	l.states = append(l.states, state)
	return applied.Reply
}

func (l *testLeader) openSession(t *testing.T, id session.ID) session.Ref {
	t.Helper()
	return session.Ref{ID: id, Index: l.propose(t, &locktable.Open{ID: id, TTL: time.Minute}).Index}
}

// stateKey identifies the hold or wait that m refers to. The key starts with the lock name.
func stateKey(m *wire.Changed) string {
	if m.Token != 0 {
		return fmt.Sprint(m.Name, " held ", m.Token)
	}
	return fmt.Sprint(m.Name, " waits ", m.Session, m.Owner)
}

var lockNames = []string{"a", "a/1", "a/2", "ab", "b/1", "b/2"}

// proposeRandom proposes a random Acquire, SetValue or Release.
func (l *testLeader) proposeRandom(t *testing.T, r *rand.Rand) {
	t.Helper()
	i := r.IntN(len(l.sessions))
	l.seqs[i]++
	req := locktable.Request{Session: l.sessions[i], Seq: l.seqs[i], Acked: l.seqs[i] - 1}
	tokens := slices.Sorted(maps.Keys(l.holds))
	if len(tokens) == 0 || r.IntN(2) == 0 {
		names := []string{lockNames[r.IntN(len(lockNames))]}
		if second := lockNames[r.IntN(len(lockNames))]; r.IntN(3) == 0 && second != names[0] {
			names = append(names, second)
		}
		l.propose(t, &locktable.Acquire{
			Request: req, Names: names, Mode: locktable.Mode(1 + r.IntN(2)),
			Wait: time.Duration(r.IntN(3)*20) * time.Second, Owner: req.Seq,
		})
	} else if token := tokens[r.IntN(len(tokens))]; r.IntN(3) == 0 {
		value := []byte(strconv.Itoa(r.IntN(100)))
		l.propose(t, &locktable.SetValue{Request: req, Name: l.holds[token], Token: token, Value: value})
	} else {
		l.propose(t, &locktable.Release{Request: req, Name: l.holds[token], Token: token})
	}
	clear(l.holds)
	for _, name := range l.table.Names("") {
		lock, _ := l.table.Lock(name, 100)
		for _, h := range lock.Holders {
			l.holds[h.Token] = name
		}
	}
}

// testClient watches a pattern, and checks every message against the leader's records.
type testClient struct {
	pattern
	leader    *testLeader
	rev       revision          // latest revision received
	state     map[string]string // state reconstructed from the messages
	resyncing bool
	resyncs   int

	node    *testNode
	watcher *Watcher
}

// connect resumes the watch on n.
func (c *testClient) connect(n *testNode) {
	if c.node != nil {
		c.node.Remove(c.watcher)
	}
	req := &wire.Watch{
		Name: c.name, Prefix: c.prefix, Index: c.rev.index, Position: c.rev.event,
		InitialState: c.resyncing || c.rev.index == 0,
	}
	c.node = n
	c.watcher, _ = n.Add(req, wire.ID{}, func() {})
}

// receive processes one batch of messages, and reports whether more are available.
func (c *testClient) receive(t *testing.T) (more bool) {
	t.Helper()
	b, more := c.watcher.AppendFrames(nil)
	for in := wire.NewReader(bytes.NewReader(b), wire.MaxFrameSize); ; {
		m, err := in.Read()
		if errors.Is(err, io.EOF) {
			return more
		}
		if err != nil {
			t.Fatal(err)
		}
		switch m := m.(type) {
		case *wire.Resync:
			c.resyncing, c.state = true, map[string]string{}
			c.resyncs++
		case *wire.Changed:
			c.handleEvent(t, m)
		default:
			t.Fatalf("got %T, want Resync or Changed", m)
		}
	}
}

func (c *testClient) handleEvent(t *testing.T, m *wire.Changed) {
	t.Helper()
	rev, isProgress := revision{m.Index, m.Position}, m.Kind == wire.Progress
	if isProgress {
		rev = endOfEntry(m.Index)
	}
	switch want := c.eventsBetween(c.rev, rev); {
	case c.resyncing:
	case isProgress && len(want) > 0:
		t.Fatalf("%v: got progress notification for index %d, want event %+v first", c.pattern, m.Index, want[0])
	case !isProgress && (len(want) != 1 || fmt.Sprint(want[0]) != fmt.Sprint(m)):
		t.Fatalf("%v: got %+v after %v, want the first of %d events in that range", c.pattern, m, c.rev, len(want))
	}
	if rev.compare(c.rev) > 0 {
		c.rev = rev
	}
	switch m.Kind {
	case locktypes.HoldStarted:
		wait := *m
		wait.Token = 0
		delete(c.state, stateKey(&wait))
		c.state[stateKey(m)] = string(m.Value)
	case locktypes.WaitStarted, locktypes.ValueSet:
		c.state[stateKey(m)] = string(m.Value)
	case locktypes.HoldEnded, locktypes.WaitFailed:
		delete(c.state, stateKey(m))
	case locktypes.BreakStarted, locktypes.SlotsSet, locktypes.Resync: // not generated by proposeRandom
	case wire.Progress:
		c.resyncing = false
		want := maps.Clone(c.leader.states[m.Index])
		maps.DeleteFunc(want, func(key, _ string) bool {
			var name string
			_, _ = fmt.Sscan(key, &name)
			return !c.matches(name)
		})
		if !maps.Equal(c.state, want) {
			t.Fatalf("%v: state at index %d is %v, want %v", c.pattern, m.Index, c.state, want)
		}
	}
}

// eventsBetween returns the matching events in the revision range (from, to].
func (c *testClient) eventsBetween(from, to revision) (events []*wire.Changed) {
	for _, e := range c.leader.events {
		if rev := (revision{e.Index, e.Position}); rev.compare(from) > 0 && rev.compare(to) <= 0 && c.matches(e.Name) {
			events = append(events, e)
		}
	}
	return events
}

// TestWatchersTrackState moves clients between two nodes that lag, install snapshots and compact
// their event logs. Outside of a resync, each event must arrive exactly once and in order. At every
// progress notification, the client's state must equal the leader's.
func TestWatchersTrackState(t *testing.T) {
	count := seeds.Count(t, 100, 100)
	var resyncs, reconnects atomic.Int64
	seeds.Run(t, count, func(t *testing.T, seed uint64) {
		r := rand.New(rand.NewPCG(seed, 0))
		l := newTestLeader()
		for i := range 3 {
			l.sessions, l.seqs = append(l.sessions, l.openSession(t, session.ID{byte(i + 1)})), append(l.seqs, 0)
		}
		nodes := []*testNode{newTestNode(), newTestNode()}
		var clients []*testClient
		patterns := []pattern{{"a/1", false}, {"a", false}, {"a", true}, {"a/", true}, {"", true}, {"c", true}}
		for _, p := range patterns {
			c := &testClient{pattern: p, leader: l}
			c.connect(nodes[0])
			clients = append(clients, c)
		}
		catchUp := func(n *testNode, entries int) {
			for range min(entries, len(l.entries)-int(n.index())) {
				n.apply(t, l.entries[n.index()])
			}
		}
		for range 300 {
			n, c := nodes[r.IntN(2)], clients[r.IntN(len(clients))]
			switch r.IntN(12) {
			case 0, 1, 2, 3:
				l.proposeRandom(t, r)
			case 4, 5:
				catchUp(n, r.IntN(6))
			case 6:
				if r.IntN(5) == 0 && n.index() < l.index() {
					n.installSnapshot(t, l.table)
				}
			case 7:
				n.dispatch()
			case 8:
				n.RequestProgress()
			case 9:
				// A real server waits for a read index before it starts a watch.
				catchUp(n, int(max(c.rev.index, n.index())-n.index()))
				c.connect(n)
				reconnects.Add(1)
			default:
				c.receive(t)
			}
		}
		for _, n := range nodes {
			catchUp(n, len(l.entries))
			for n.dispatch() {
				continue
			}
			n.RequestProgress()
		}
		for _, c := range clients {
			for c.receive(t) {
				continue
			}
			if want := endOfEntry(l.index()); c.rev != want || c.resyncing {
				t.Errorf("%v: ended at %v with resyncing = %t, want %v and false",
					c.pattern, c.rev, c.resyncing, want)
			}
			resyncs.Add(int64(c.resyncs))
		}
	})
	if n := int64(count); resyncs.Load() < 7*n || reconnects.Load() < n {
		t.Errorf("got %d resyncs and %d reconnects, want at least %d and %d", resyncs.Load(), reconnects.Load(), 7*n, n)
	}
}

// TestStateIncludesBreaksAndSlotLimits checks that a resync reports a pending break and an
// operator's slot limit in the same way as the original events.
func TestStateIncludesBreaksAndSlotLimits(t *testing.T) {
	l := newTestLeader()
	l.propose(t, &locktable.Upgrade{Version: locktable.MaxVersion})
	grant := l.propose(t, &locktable.Acquire{
		Session: l.openSession(t, session.ID{1}), Seq: 1,
		Names: []string{"gpu"}, Mode: locktable.Slot, Limit: 2, Owner: 1,
	})
	l.propose(t, &locktable.SetSlots{Name: "gpu", Limit: 3})
	l.propose(t, &locktable.Break{Name: "gpu", Token: grant.Token, By: "ops", Reason: "stuck", Grace: time.Hour})
	summarize := func(messages []*wire.Changed) (lines []string) {
		for _, m := range messages {
			lines = append(lines, fmt.Sprint(m.Kind, m.Slots, m.Operator, m.Reason, m.BreakDeadline > time.Hour))
		}
		slices.Sort(lines)
		return lines
	}
	got, want := summarize(lockState(l.table, "gpu", false)), summarize(l.events)
	if len(got) != 3 || !slices.Equal(got, want) {
		t.Errorf("got state %q, want the 3 events %q", got, want)
	}
}

// TestResyncDoesNotMixStates replaces the table between two pages of a resync, before the hub is
// notified of the snapshot. The resync must restart instead of combining pages of the old and new
// tables.
func TestResyncDoesNotMixStates(t *testing.T) {
	l := newTestLeader()
	ref := l.openSession(t, session.ID{1})
	for i, name := range lockNames {
		req := locktable.Request{Session: ref, Seq: uint64(i) + 1}
		l.propose(t, &locktable.Acquire{Request: req, Names: []string{name}, Mode: locktable.Exclusive})
	}
	n := newTestNode()
	n.batchBytes = 1
	n.installSnapshot(t, l.table)
	c := &testClient{prefix: true, leader: l}
	c.connect(n)
	for len(c.state) == 0 {
		c.receive(t)
	}
	l.propose(t, &locktable.Release{Session: ref, Seq: 10, Name: "a", Token: 1})
	n.table = l.table
	for c.receive(t) {
		continue
	}
	if c.resyncing || c.resyncs != 2 {
		t.Errorf("resyncing = %t after %d resyncs, want false after 2", c.resyncing, c.resyncs)
	}
}

func TestWatchCanOmitWaiters(t *testing.T) {
	l, n := newTestLeader(), newTestNode()
	l.propose(t, &locktable.Upgrade{Version: locktable.MaxVersion})
	ref := l.openSession(t, session.ID{1})
	campaign := func(seq uint64) locktable.Reply {
		return l.propose(t, &locktable.Acquire{
			Session: ref, Seq: seq, Names: []string{"leader"}, Mode: locktable.Exclusive, Owner: seq, Wait: time.Hour,
		})
	}
	grant := campaign(1)
	campaign(2)
	n.installSnapshot(t, l.table)
	n.batchBytes = 1 << 20
	w, _ := n.Add(&wire.Watch{Name: "leader", InitialState: true, OmitWaiters: true}, wire.ID{}, func() {})
	frames, _ := w.AppendFrames(nil)
	campaign(3)
	l.propose(t, &locktable.Release{Session: ref, Seq: 4, Name: "leader", Token: grant.Token})
	for _, data := range l.entries[n.index():] {
		n.apply(t, data)
	}
	frames, _ = w.AppendFrames(frames)

	var got []wire.EventKind
	for in := wire.NewReader(bytes.NewReader(frames), wire.MaxFrameSize); ; {
		m, err := in.Read()
		if err != nil {
			break
		}
		if m, ok := m.(*wire.Changed); ok {
			got = append(got, m.Kind)
			if m.Omitted != 0 {
				t.Errorf("the state reports %d omitted records, want none", m.Omitted)
			}
		}
	}
	started, ended := wire.EventKind(locktable.HoldStarted), wire.EventKind(locktable.HoldEnded)
	if want := []wire.EventKind{started, wire.Progress, ended, started}; !slices.Equal(got, want) {
		t.Errorf("got events %v, want %v", got, want)
	}
}
