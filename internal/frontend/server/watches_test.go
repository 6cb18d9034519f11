package server

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// copyOfLog is a node that applies the log as fast as the test wants, with a short history.
type copyOfLog struct {
	*watches
	table *locktable.Table
}

func newCopyOfLog() *copyOfLog {
	n := &copyOfLog{watches: newWatches(100), table: locktable.NewTable()}
	n.log.most, n.room, n.atOnce = 12, 200, 2
	n.view = func(f func(*locktable.Table)) { f(n.table) }
	n.clock = func() time.Duration { return n.table.Clock() }
	return n
}

func (n *copyOfLog) index() uint64 {
	index, _ := n.table.Index()
	return index
}

func (n *copyOfLog) apply(t *testing.T, data []byte) locktable.Applied {
	t.Helper()
	done, err := n.table.Apply(n.index()+1, 1, data)
	if err != nil {
		t.Fatal(err)
	}
	n.publish(n.index(), n.table.Clock(), done.Events)
	return done
}

// install replaces the state by a snapshot.
func (n *copyOfLog) install(t *testing.T, from *locktable.Table) {
	t.Helper()
	all := from.All()
	loader, err := locktable.NewLoader(all.Index, all.Term, all.Meta)
	for _, r := range all.Records {
		err = errors.Join(err, loader.Add(r))
	}
	if err == nil {
		n.table, err = loader.Done(all.Hash, all.Count)
	}
	if err != nil {
		t.Fatal(err)
	}
	n.reset(n.index())
}

// logOfLocks is a random log, with all events, and the state after each entry.
type logOfLocks struct {
	*copyOfLog
	entries [][]byte
	events  []*wire.Changed
	states  []map[string]string // by index, and then by name and token, or name and request: the value
	lives   []session.Life
	tokens  map[uint64]string // of holds: a name
	seqs    []uint64
}

func (l *logOfLocks) propose(t *testing.T, c locktable.Command) locktable.Reply {
	t.Helper()
	data := locktable.Encode(c)
	locktable.SetStamp(data, time.Duration(len(l.entries))*time.Second)
	done := l.apply(t, data)
	l.entries = append(l.entries, data)
	for i := range done.Events {
		l.events = append(l.events, changedOf(&done.Events[i], revision{l.index(), uint64(i) + 1}))
	}
	state := map[string]string{}
	for _, name := range l.table.Names("") {
		for _, c := range stateOf(l.table, name) {
			state[keyOf(c)] = string(c.Value)
		}
	}
	l.states = append(l.states, state)
	return done.Reply
}

func keyOf(c *wire.Changed) string {
	if c.Token != 0 {
		return fmt.Sprint(c.Name, " held ", c.Token)
	}
	return fmt.Sprint(c.Name, " waits ", c.Life, c.Owner)
}

var namesOfLocks = []string{"a", "a/1", "a/2", "ab", "b/1", "b/2"}

// step appends something that somebody does to a lock.
func (l *logOfLocks) step(t *testing.T, r *rand.Rand) {
	t.Helper()
	who := r.IntN(len(l.lives))
	l.seqs[who]++
	q := locktable.Request{Session: l.lives[who], Seq: l.seqs[who], Acked: l.seqs[who] - 1}
	tokens := slices.Sorted(maps.Keys(l.tokens))
	if len(tokens) == 0 || r.IntN(2) == 0 {
		names := []string{namesOfLocks[r.IntN(len(namesOfLocks))]}
		if second := namesOfLocks[r.IntN(len(namesOfLocks))]; r.IntN(3) == 0 && second != names[0] {
			names = append(names, second)
		}
		l.propose(t, &locktable.Acquire{
			Request: q, Names: names, Mode: locktable.Mode(1 + r.IntN(2)), Wait: time.Duration(r.IntN(3)*20) * time.Second, Owner: q.Seq,
		})
	} else if token := tokens[r.IntN(len(tokens))]; r.IntN(3) == 0 {
		l.propose(t, &locktable.SetValue{Request: q, Name: l.tokens[token], Token: token, Value: []byte(strconv.Itoa(r.IntN(100)))})
	} else {
		l.propose(t, &locktable.Release{Request: q, Name: l.tokens[token], Token: token})
	}
	clear(l.tokens)
	for _, name := range l.table.Names("") {
		v, _ := l.table.Lock(name, 100)
		for _, h := range v.Holders {
			l.tokens[h.Token] = name
		}
	}
}

// follower is a client that watches, over whichever node, and checks each word.
type follower struct {
	pattern
	log     *logOfLocks
	at      revision
	known   map[string]string
	syncing bool
	resyncs int

	node *copyOfLog
	one  *watcher
}

// connect goes on over a node.
func (f *follower) connect(n *copyOfLog) {
	if f.node != nil {
		f.node.leave(f.one)
	}
	ask := &wire.Watch{Name: f.name, Prefix: f.prefix, Index: f.at.index, Place: f.at.event, State: f.syncing || f.at.index == 0}
	f.node = n
	f.one, _ = n.begin(ask, wire.ID{})
	f.one.wake = func() {}
	n.join(f.one)
}

// hear reads some of what it is told.
func (f *follower) hear(t *testing.T) (more bool) {
	t.Helper()
	b, more := f.one.tell(nil, f.node.watches)
	for in := wire.NewReader(bytes.NewReader(b), wire.FrameMax); ; {
		m, err := in.Read()
		if errors.Is(err, io.EOF) {
			return more
		}
		if err != nil {
			t.Fatal(err)
		}
		switch m := m.(type) {
		case *wire.Resync:
			f.syncing, f.known = true, map[string]string{}
			f.resyncs++
		case *wire.Changed:
			f.take(t, m)
		default:
			t.Fatalf("told %T", m)
		}
	}
}

func (f *follower) take(t *testing.T, c *wire.Changed) {
	t.Helper()
	at := revision{c.Index, c.Place}
	if c.Kind == wire.AllTold {
		at = behind(c.Index)
	}
	if missed := f.between(f.at, at); !f.syncing && c.Kind == wire.AllTold && len(missed) > 0 {
		t.Fatalf("%v: all is said to be told up to %d, but not %+v", f.pattern, c.Index, missed[0])
	} else if !f.syncing && c.Kind != wire.AllTold && (len(missed) != 1 || fmt.Sprint(missed[0]) != fmt.Sprint(c)) {
		t.Fatalf("%v: told %+v behind %v, where %d events are", f.pattern, c, f.at, len(missed))
	}
	if at.compare(f.at) > 0 {
		f.at = at
	}
	switch c.Kind {
	case locktypes.HoldBegan:
		wait := *c
		wait.Token = 0
		delete(f.known, keyOf(&wait))
		f.known[keyOf(c)] = string(c.Value)
	case locktypes.WaitBegan, locktypes.ValueSet:
		f.known[keyOf(c)] = string(c.Value)
	case locktypes.HoldEnded, locktypes.WaitFailed:
		delete(f.known, keyOf(c))
	case locktypes.BreakBegan, locktypes.SlotsSet, locktypes.Resync: // the log has none
	case wire.AllTold:
		f.syncing = false
		want := maps.Clone(f.log.states[c.Index])
		maps.DeleteFunc(want, func(key, _ string) bool {
			var name string
			_, _ = fmt.Sscan(key, &name)
			return !f.matches(name)
		})
		if !maps.Equal(f.known, want) {
			t.Fatalf("%v: after entry %d it knows %v, but the state is %v", f.pattern, c.Index, f.known, want)
		}
	}
}

// between returns the events for it behind one revision, up to another one.
func (f *follower) between(from, to revision) (events []*wire.Changed) {
	for _, e := range f.log.events {
		if at := (revision{e.Index, e.Place}); at.compare(from) > 0 && at.compare(to) <= 0 && f.matches(e.Name) {
			events = append(events, e)
		}
	}
	return events
}

// TestWatchersKnowTheState has clients watch over two nodes that lag behind each other, get snapshots and forget soon. Whenever a client is told that
// it knows everything, it does: each event came once, in order, or the whole state anew.
func TestWatchersKnowTheState(t *testing.T) {
	seeds, first := 100, uint64(1)
	if text := os.Getenv("LOCKD_SEEDS"); text != "" {
		seeds, _ = strconv.Atoi(text)
	}
	if text := os.Getenv("LOCKD_SEED"); text != "" {
		first, _ = strconv.ParseUint(text, 10, 64)
	}
	resyncs, went := 0, 0
	for seed := first; seed < first+uint64(seeds); seed++ {
		t.Run(fmt.Sprint("LOCKD_SEED=", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			l := &logOfLocks{copyOfLog: newCopyOfLog(), tokens: map[uint64]string{}, states: []map[string]string{{}}}
			for i := range 3 {
				id := session.ID{byte(i + 1)}
				opened := l.propose(t, &locktable.Open{ID: id, TTL: time.Minute})
				l.lives, l.seqs = append(l.lives, session.Life{ID: id, Index: opened.Index}), append(l.seqs, 0)
			}
			nodes := []*copyOfLog{newCopyOfLog(), newCopyOfLog()}
			var all []*follower
			for _, p := range []pattern{{"a/1", false}, {"a", false}, {"a", true}, {"a/", true}, {"", true}, {"c", true}} {
				f := &follower{pattern: p, log: l}
				f.connect(nodes[0])
				all = append(all, f)
			}
			catchUp := func(n *copyOfLog, entries int) {
				for range min(entries, len(l.entries)-int(n.index())) {
					n.apply(t, l.entries[n.index()])
				}
			}
			for range 300 {
				n, f := nodes[r.IntN(2)], all[r.IntN(len(all))]
				switch r.IntN(12) {
				case 0, 1, 2, 3:
					l.step(t, r)
				case 4, 5:
					catchUp(n, r.IntN(6))
				case 6:
					if r.IntN(5) == 0 && n.index() < l.index() {
						n.install(t, l.table)
					}
				case 7:
					n.check()
				case 8:
					n.confirm()
				case 9:
					catchUp(n, int(max(f.at.index, n.index())-n.index())) // as the read index sees to it
					f.connect(n)
					went++
				default:
					f.hear(t)
				}
			}
			for _, n := range nodes {
				catchUp(n, len(l.entries))
				for n.check() {
					continue
				}
				n.confirm()
			}
			for _, f := range all {
				for f.hear(t) {
					continue
				}
				if f.at != behind(l.index()) || f.syncing {
					t.Errorf("%v has got to %v, not to the end at %d", f.pattern, f.at, l.index())
				}
				resyncs += f.resyncs
			}
		})
	}
	if resyncs < 7*seeds || went < seeds {
		t.Errorf("%d states, and %d changes of the node: too few to show anything", resyncs, went)
	}
}

// TestStateTellsOfOperators: who begins to watch hears of a hold that is being broken, and of slots that were set.
func TestStateTellsOfOperators(t *testing.T) {
	l := &logOfLocks{copyOfLog: newCopyOfLog(), tokens: map[uint64]string{}, states: []map[string]string{{}}}
	l.propose(t, &locktable.Upgrade{Version: locktable.VersionMax})
	id := session.ID{1}
	life := session.Life{ID: id, Index: l.propose(t, &locktable.Open{ID: id, TTL: time.Minute}).Index}
	held := l.propose(t, &locktable.Acquire{
		Request: locktable.Request{Session: life, Seq: 1}, Names: []string{"gpu"}, Mode: locktable.Slot, Limit: 2, Owner: 1,
	})
	l.propose(t, &locktable.SetSlots{Name: "gpu", Limit: 3})
	l.propose(t, &locktable.Break{Name: "gpu", Token: held.Token, By: "ops", Reason: "it hangs", Grace: time.Hour})
	var now, before []string
	for _, c := range stateOf(l.table, "gpu") {
		now = append(now, fmt.Sprint(c.Kind, c.Slots, c.By, c.Reason, c.Until > time.Hour))
	}
	for _, c := range l.events {
		before = append(before, fmt.Sprint(c.Kind, c.Slots, c.By, c.Reason, c.Until > time.Hour))
	}
	slices.Sort(now)
	if slices.Sort(before); len(now) != 3 || !slices.Equal(now, before) {
		t.Errorf("the state tells %q, the events %q", now, before)
	}
}

// TestResyncDoesNotMixStates replaces the table between two pages of a resync, before the server is
// notified of the snapshot. The resync must restart instead of completing with parts of both.
func TestResyncDoesNotMixStates(t *testing.T) {
	l := &logOfLocks{copyOfLog: newCopyOfLog(), states: []map[string]string{{}}}
	id := session.ID{1}
	life := session.Life{ID: id, Index: l.propose(t, &locktable.Open{ID: id, TTL: time.Minute}).Index}
	for i, name := range namesOfLocks {
		q := locktable.Request{Session: life, Seq: uint64(i) + 1}
		l.propose(t, &locktable.Acquire{Request: q, Names: []string{name}, Mode: locktable.Exclusive})
	}
	n := newCopyOfLog()
	n.room = 1
	n.install(t, l.table)
	f := &follower{pattern: pattern{prefix: true}, log: l}
	f.connect(n)
	for len(f.known) == 0 {
		f.hear(t)
	}
	l.propose(t, &locktable.Release{Request: locktable.Request{Session: life, Seq: 10}, Name: "a", Token: 1})
	n.table = l.table
	for f.hear(t) {
		continue
	}
	if f.syncing || f.resyncs != 2 {
		t.Errorf("syncing = %t after %d resyncs, want false after 2", f.syncing, f.resyncs)
	}
}
