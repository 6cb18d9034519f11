package incarnation

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// lineage is all that becomes of one cluster by restores and recoveries, with the resources that it guards all the time.
type lineage struct {
	dice    *rand.Rand
	now     time.Time       // in truth
	clocks  []time.Duration // by how much those of the machines are wrong
	wait    time.Duration   // after each restore
	runs    history         // the cluster that does
	grants  time.Time       // not before
	saved   []history
	ready   []prepared // to be started
	highest uint64     // token that any resource has seen
	refused int
	course  strings.Builder // for people
}

// history is a state: the commands that led there.
type history struct {
	commands [][]byte
	at       time.Time // when it was saved, by the clock of that machine
}

// prepared is the directory of a node that was restored or recovered and has not been started.
type prepared struct {
	history
	restored *nodestore.Restored
	machine  int
}

func (h history) table(t *testing.T) *locktable.Table {
	t.Helper()
	table := locktable.NewTable()
	for i, data := range h.commands {
		if _, err := table.Apply(uint64(i+1), 1, data); err != nil {
			t.Fatal(err)
		}
	}
	return table
}

func (l *lineage) note(format string, args ...any) {
	fmt.Fprintf(&l.course, "%s "+format+"\n", append([]any{l.now.Format(time.RFC3339Nano)}, args...)...)
}

// pass lets time go by: days, or less than a microsecond.
func (l *lineage) pass() { l.now = l.now.Add(time.Duration(l.dice.Int64N(1 << (8 + l.dice.IntN(42))))) }

// prepare restores a state on any machine, as Restore and Recover do.
func (l *lineage) prepare(t *testing.T, from history) {
	t.Helper()
	machine := l.dice.IntN(len(l.clocks))
	wall, newest := l.now.Add(l.clocks[machine]), from.table(t).Counter()
	seed, err := Seed(wall, from.at, newest, 0)
	if err == nil {
		l.ready = append(l.ready, prepared{from, &nodestore.Restored{Saved: from.at, Seed: seed, Wait: l.wait}, machine})
		return
	}
	l.refused++
	l.note("refused: %v", err)
	if seed, err = Seed(wall, from.at, newest, max(newest, l.highest)); err != nil {
		t.Fatalf("with a token floor: %v\n%v", err, &l.course)
	}
	l.start(t, prepared{from, &nodestore.Restored{Saved: from.at, Seed: seed, Wait: l.wait}, machine}) // before anybody sees a higher one
}

// start starts a node, and the cluster that ran before is dead; p.restored is nil for a new cluster.
func (l *lineage) start(t *testing.T, p prepared) {
	t.Helper()
	first, err := Begin(p.restored, p.table(t).Counter(), l.now.Add(l.clocks[p.machine]))
	if err != nil {
		t.Fatalf("%v\n%v", err, &l.course)
	}
	l.runs = history{commands: slices.Clip(p.commands)}
	l.runs.commands = append(l.runs.commands, locktable.Encode(first))
	l.grants = l.now.Add(first.Wait)
	l.note("a cluster of %d entries begins on machine %d: tokens above %d", len(p.commands), p.machine, first.Seed)
}

// grant gives out some locks, and the resources look at their tokens.
func (l *lineage) grant(t *testing.T) {
	t.Helper()
	if l.now.Before(l.grants) {
		l.now = l.grants
	}
	table := l.runs.table(t)
	apply := func(cmd locktable.Command) locktable.Reply {
		data := locktable.Encode(cmd)
		locktable.SetStamp(data, table.Clock()+l.wait)
		l.runs.commands = append(l.runs.commands, data)
		applied, err := table.Apply(uint64(len(l.runs.commands)), 1, data)
		if err != nil {
			t.Fatal(err)
		}
		return applied.Reply
	}
	id := session.ID{1: 1}
	life := session.Life{ID: id, Index: apply(&locktable.Open{ID: id, TTL: time.Minute}).Index}
	for i := range 1 + l.dice.Uint64N(9) {
		l.now = l.now.Add(time.Microsecond)
		q := locktable.Request{Session: life, Seq: i + 1, Acked: i}
		got := apply(&locktable.Acquire{Request: q, Names: []string{strconv.FormatUint(i, 10)}, Mode: locktable.Exclusive})
		if got.Code != locktable.Granted || got.Token <= l.highest {
			t.Fatalf("%v of token %d after %d:\n%v", got.Code, got.Token, l.highest, &l.course)
		}
		l.highest = got.Token
	}
	apply(&locktable.Close{Session: life})
	l.note("granted up to %d", l.highest)
}

func (l *lineage) step(t *testing.T) {
	t.Helper()
	l.pass()
	switch n := l.dice.IntN(10); {
	case n < 4:
		l.grant(t)
	case n < 6:
		l.saved = append(l.saved, history{l.runs.commands, l.now.Add(l.clocks[l.dice.IntN(len(l.clocks))])})
	case n < 8 && len(l.saved) > 0:
		l.prepare(t, l.saved[l.dice.IntN(len(l.saved))])
	case n < 9: // a survivor that lacks the end of the log
		most := len(l.runs.commands)
		l.prepare(t, history{commands: l.runs.commands[:max(1, most-l.dice.IntN(20))], at: l.now.Add(l.clocks[0])})
	case len(l.ready) > 0:
		i := l.dice.IntN(len(l.ready))
		l.start(t, l.ready[i])
		l.ready = append(l.ready[:i:i], l.ready[i+1:]...)
	}
}

// TestTokensRiseOverAllRestores saves, restores and recovers a cluster in any order, also old snapshots and those of clusters that were
// themselves restored, on machines whose clocks differ by less than the wait. No resource ever sees a token that is not above all before it.
func TestTokensRiseOverAllRestores(t *testing.T) {
	seeds, steps := 100, 100
	refused, restores := 0, 0
	for seed := range uint64(seeds) {
		l := &lineage{dice: rand.New(rand.NewPCG(seed, 0)), now: time.Date(2027, 1, 1, 0, 0, 0, 0, time.UTC), clocks: []time.Duration{0}}
		if seed%2 == 0 { // else the clocks are right, and nobody waits
			l.wait = session.TTLMax
			for range 3 {
				l.clocks = append(l.clocks, time.Duration(l.dice.Int64N(int64(l.wait))))
			}
		}
		l.start(t, prepared{machine: l.dice.IntN(len(l.clocks))})
		for range steps {
			l.step(t)
		}
		refused += l.refused
		restores += strings.Count(l.course.String(), "begins")
		if t.Failed() {
			t.Fatalf("seed %d", seed)
		}
	}
	t.Logf("%d restores, %d refused", restores, refused)
}
