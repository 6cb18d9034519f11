package history_test

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/history"
	"github.com/lockd/lockd/internal/test/tier"
)

// model is a reference lock table that keeps its complete history.
type model struct {
	clock       time.Duration
	waiting     map[string][]time.Duration // start time of each waiter
	endedHolds  map[string][]history.Hold
	spans       map[string][]span // finished waits
	grants      map[string][]time.Duration
	token       uint64
	activeHolds int // number of active holds
}

type span struct{ from, to time.Duration }

func newModel() *model {
	return &model{
		clock:      time.Hour,
		waiting:    map[string][]time.Duration{},
		endedHolds: map[string][]history.Hold{},
		spans:      map[string][]span{},
		grants:     map[string][]time.Duration{},
	}
}

func (m *model) Clock() time.Duration   { return m.clock }
func (m *model) Queued(name string) int { return len(m.waiting[name]) }
func (m *model) Queues() iter.Seq2[string, int] {
	return func(yield func(string, int) bool) {
		for name, w := range m.waiting {
			if len(w) > 0 && !yield(name, len(w)) {
				return
			}
		}
	}
}

func (m *model) Lock(string, int) (locktable.View, bool) { return locktable.View{}, false }

func (m *model) Totals() (holds, waits int) {
	for _, w := range m.waiting {
		waits += len(w)
	}
	return m.activeHolds, waits
}

// step performs a random operation on a lock and returns its events.
func (m *model) step(rng *rand.Rand, name string, metadata []byte) []locktable.Event {
	m.clock += time.Duration(rng.ExpFloat64() * float64(time.Second))
	if rng.IntN(200) == 0 {
		m.clock += time.Duration(rng.Int64N(int64(2 * history.Window)))
	}
	e := locktable.Event{Name: name, At: m.clock, Since: m.clock}
	dequeue := func() time.Duration {
		i := rng.IntN(len(m.waiting[name]))
		since := m.waiting[name][i]
		m.waiting[name] = slices.Delete(m.waiting[name], i, i+1)
		m.spans[name] = append(m.spans[name], span{since, m.clock})
		return since
	}
	switch op := rng.IntN(4); {
	case op == 0:
		e.Kind = locktable.WaitStarted
		m.waiting[name] = append(m.waiting[name], m.clock)
	case op == 1 && len(m.waiting[name]) > 0:
		e.Kind, e.Since = locktable.WaitFailed, dequeue()
	default:
		m.token++
		e.Kind, e.Token, e.Metadata = locktable.HoldEnded, m.token, metadata
		e.Since, e.How = m.clock-time.Duration(rng.Int64N(int64(time.Minute))), locktable.Released
		m.endedHolds[name] = append(m.endedHolds[name],
			history.Hold{Token: e.Token, Since: e.Since, EndedAt: e.At, EndReason: e.How, Metadata: metadata})
		next := locktable.Event{Kind: locktable.HoldStarted, Name: name, At: m.clock, Since: m.clock}
		if len(m.waiting[name]) > 0 {
			next.Waited = m.clock - dequeue()
		}
		if _, contended := m.waiting[name]; contended {
			m.grants[name] = append(m.grants[name], m.clock)
		}
		return []locktable.Event{e, next}
	}
	return []locktable.Event{e}
}

// top computes the expected result of Log.Top from the complete history.
func (m *model) top(limit int) []history.Waits {
	from := m.clock.Truncate(time.Minute) - history.Window
	var all []history.Waits
	for name := range m.waiting {
		w := history.Waits{Name: name}
		for _, s := range m.spans[name] {
			w.Waited += max(s.to-max(s.from, from), 0)
			if s.to >= from {
				w.Longest = max(w.Longest, s.to-s.from)
			}
		}
		for _, since := range m.waiting[name] {
			w.Waited += m.clock - max(since, from)
		}
		for _, at := range m.grants[name] {
			if at >= from {
				w.Granted++
			}
		}
		if w.Waited > 0 {
			all = append(all, w)
		}
	}
	slices.SortFunc(all, func(a, b history.Waits) int {
		return cmp.Or(cmp.Compare(b.Waited, a.Waited), strings.Compare(a.Name, b.Name))
	})
	return all[:min(len(all), limit)]
}

// TestLogMatchesModel compares a Log with a model that keeps the complete history.
func TestLogMatchesModel(t *testing.T) {
	for seed := range uint64(20) {
		rng := rand.New(rand.NewPCG(seed, 1))
		m, l := newModel(), new(history.Log)
		names, steps := 1+rng.IntN(30), 2000
		metadata := make([]byte, 0)
		if rng.IntN(4) == 0 { // exceeds the memory limit
			names, steps, metadata = 2000, 6000, make([]byte, 4096)
		}
		for i := range steps {
			name := fmt.Sprint(min(rng.IntN(names), rng.IntN(names)))
			_, wasContended := m.waiting[name]
			events := m.step(rng, name, metadata)
			if _, isContended := m.waiting[name]; isContended && !wasContended {
				earlier, _ := l.Holds(name)
				for _, h := range earlier {
					m.grants[name] = append(m.grants[name], h.Since)
				}
			}
			if l.ShouldApply(events) {
				l.Apply(time.Unix(0, int64(m.clock)), m, events)
			}
			got, from := l.Holds(name)
			all := m.endedHolds[name]
			if tail := all[len(all)-len(got):]; !slices.EqualFunc(got, tail,
				func(a, b history.Hold) bool { return a.Token == b.Token && a.EndedAt == b.EndedAt }) {
				t.Fatalf("seed %d, step %d: Holds(%s) = %v, want a suffix of %v", seed, i, name, got, all)
			}
			if missing := all[:len(all)-len(got)]; len(missing) > 0 && missing[len(missing)-1].EndedAt > from {
				t.Fatalf("seed %d, step %d: %s: complete since %v, but the hold %+v is missing", seed, i, name, from,
					missing[len(missing)-1])
			}
			if len(metadata) == 0 && len(got) != min(len(all), history.MaxHolds) {
				t.Fatalf("seed %d, step %d: %s: got %d of %d holds, want all up to MaxHolds", seed, i, name, len(got),
					len(all))
			}
			if i%500 != 0 || i == 0 {
				continue
			}
			if got, _ := l.Top(time.Unix(0, int64(m.clock)), 5); !slices.Equal(got, m.top(5)) {
				t.Fatalf("seed %d, step %d: Top = %+v, want %+v", seed, i, got, m.top(5))
			}
		}
	}
}

// TestStuckLockStaysInTop checks that a lock with waiters but no events is not evicted by thousands
// of briefly contended locks.
func TestStuckLockStaysInTop(t *testing.T) {
	m, l := newModel(), new(history.Log)
	apply := func(kind locktable.EventKind, name string, waiting int) {
		m.waiting[name] = make([]time.Duration, waiting)
		l.Apply(time.Unix(0, int64(m.clock)), m,
			[]locktable.Event{{Kind: kind, Name: name, At: m.clock, Since: m.clock}})
	}
	apply(locktable.WaitStarted, "stuck", 3)
	for i := range 20_000 {
		name := fmt.Sprint("other", i)
		apply(locktable.WaitStarted, name, 1)
		m.clock += time.Millisecond
		apply(locktable.WaitFailed, name, 0)
	}
	if top, _ := l.Top(time.Unix(0, int64(m.clock)), 1); len(top) != 1 || top[0].Name != "stuck" ||
		top[0].Waited != time.Minute {
		t.Errorf("Top = %+v, want only \"stuck\" with 1m of waiting", top)
	}
}

// TestMemoryIsBounded checks that memory stays bounded for a large number of locks, and that a full
// Log does not allocate.
func TestMemoryIsBounded(t *testing.T) {
	tier.Full(t)
	m, l := newModel(), new(history.Log)
	pad := strings.Repeat("n", 480)
	heap := func() int {
		runtime.GC()
		var s runtime.MemStats
		runtime.ReadMemStats(&s)
		return int(s.HeapAlloc)
	}
	before := heap()
	hold := func(name string, metadata []byte) {
		m.clock += time.Millisecond
		m.waiting = map[string][]time.Duration{name: {0}}
		l.Apply(time.Unix(0, int64(m.clock)), m, []locktable.Event{
			{
				Kind:  locktable.WaitStarted,
				Name:  name,
				At:    m.clock,
				Since: m.clock,
			},
			{Kind: locktable.HoldEnded, Name: name, At: m.clock, Metadata: metadata},
		})
	}
	for i := range 300_000 {
		hold(fmt.Sprint(i, pad[:i%480]), make([]byte, i%200))
	}
	if growth := heap() - before; growth > 16<<20 {
		t.Errorf("heap grew by %d bytes, want at most 16 MiB", growth)
	}
	names := make([]string, 50_000)
	for i := range names {
		names[i] = fmt.Sprint("later", i)
	}
	events := make([]locktable.Event, 2)
	m.waiting = map[string][]time.Duration{}
	i := 0
	apply := func() {
		name := names[i%len(names)]
		i++
		events[0] = locktable.Event{Kind: locktable.HoldStarted, Name: name}
		events[1] = locktable.Event{Kind: locktable.HoldEnded, Name: name, At: m.clock}
		l.Apply(time.Unix(0, int64(m.clock)), m, events)
	}
	for range 4 * len(names) {
		apply()
	}
	if n := testing.AllocsPerRun(100_000, apply); n > 0 {
		t.Errorf("got %v allocations per entry, want 0", n)
	}
	runtime.KeepAlive(l)
}

// TestTimeOf pauses cluster time for an hour, and checks the wall-clock times before and after the
// pause. A node that applies the entries late must report the same times.
func TestTimeOf(t *testing.T) {
	start := time.Date(2026, 1, 2, 1, 0, 0, 0, time.UTC)
	for _, applyDelay := range []time.Duration{0, 10 * time.Minute} {
		m, l := newModel(), new(history.Log)
		times := map[time.Duration]time.Time{}
		now := start
		for i := range 600 {
			if i == 300 {
				now = now.Add(time.Hour)
			}
			now, m.clock = now.Add(time.Second), m.clock+time.Second
			times[m.clock] = now
			l.Apply(now.Add(max(applyDelay-time.Duration(i)*3*time.Second, 0)), m, nil)
		}
		for _, at := range slices.Sorted(maps.Keys(times)) {
			if got := l.TimeOf(at); got.Sub(times[at]).Abs() > time.Second {
				t.Fatalf("applied %v late: TimeOf(%v) = %v, want %v", applyDelay, at, got.UTC(), times[at])
			}
		}
	}
}

func TestEstimateWait(t *testing.T) {
	s := time.Second
	typical := []time.Duration{10 * s, 10 * s, 10 * s, 10 * s, 20 * s}
	for _, test := range []struct {
		recent, held []time.Duration
		slots, ahead int
		want         time.Duration // -1 means no estimate
	}{
		{typical, []time.Duration{0}, 1, 0, 12 * s},
		{typical, []time.Duration{0}, 1, 2, 36 * s},
		{typical, []time.Duration{15 * s}, 1, 1, 17 * s},
		{typical, []time.Duration{20 * s}, 1, 0, -1},
		{typical[1:], []time.Duration{0}, 1, 0, -1},
		{typical, []time.Duration{0, 6 * s}, 2, 0, 6 * s},
		{typical, []time.Duration{0, 6 * s}, 2, 3, 24 * s},
		{typical, []time.Duration{0}, 2, 0, -1},
	} {
		got, ok := history.EstimateWait(test.recent, test.held, test.slots, test.ahead)
		if !ok {
			got = -1
		}
		if got != test.want {
			t.Errorf("%+v: got %v, want %v", test, got, test.want)
		}
	}
}
