package main

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func milliseconds(list ...int) (d []time.Duration) {
	for _, ms := range list {
		d = append(d, time.Duration(ms)*time.Millisecond)
	}
	return d
}

func TestNearestRankQuantile(t *testing.T) {
	hundred := make([]int, 100)
	for i := range hundred {
		hundred[i] = 100 - i
	}
	for _, c := range []struct {
		list []int
		q    float64
		want string
	}{
		{nil, 0.5, "-"},
		{[]int{7}, 0.5, "7"},
		{[]int{7}, 1, "7"},
		{[]int{3, 1}, 0.5, "1"},
		{[]int{3, 1, 2}, 0.5, "2"},
		{hundred, 0.5, "50"},
		{hundred, 0.9, "90"},
		{hundred, 0.99, "99"},
		{hundred, 1, "100"},
		{hundred[50:], 0.99, "50"},
		{hundred[50:], 0.9, "45"},
	} {
		if got := formatQuantile(milliseconds(c.list...), c.q); got != c.want {
			t.Errorf("quantile %v of %v = %s, want %s", c.q, c.list, got, c.want)
		}
	}
}

// fakeService returns preconfigured tokens and errors.
type fakeService struct {
	tokens    []uint64
	err       error // returned by tryLock
	unlockErr error
}

func (s *fakeService) tryLock(context.Context, string) (grant, error) {
	if s.err != nil {
		return grant{}, s.err
	}
	token := s.tokens[0]
	s.tokens = s.tokens[1:]
	return grant{token, func(context.Context) error { return s.unlockErr }}, nil
}

func TestTrackerClassifiesOutcomes(t *testing.T) {
	errBroken := errors.New("broken pipe\nextra detail")
	for _, c := range []struct {
		name                           string
		services                       []fakeService
		leaked                         []string
		failures, timeouts, violations int
		problem                        string
	}{
		{name: "success", services: []fakeService{{tokens: []uint64{1}}, {tokens: []uint64{2}}}},
		{
			name:       "duplicate token",
			services:   []fakeService{{tokens: []uint64{2}}, {tokens: []uint64{2}}},
			violations: 1,
			problem:    "token 2 after 2",
		},
		{
			name:       "decreasing token",
			services:   []fakeService{{tokens: []uint64{2}}, {tokens: []uint64{1}}},
			violations: 1,
			problem:    "token 1 after 2",
		},
		{name: "acquire error", services: []fakeService{{err: errBroken}}, failures: 1, problem: "1 × broken pipe"},
		{
			name:     "release error",
			services: []fakeService{{tokens: []uint64{2}, unlockErr: errBroken}},
			failures: 1,
			problem:  "1 × broken pipe",
		},
		{name: "timeout", services: []fakeService{{err: errTimeout}}, timeouts: 1},
		{
			name:       "held after release",
			services:   []fakeService{{tokens: []uint64{1}}, {err: errHeld}},
			violations: 1,
			problem:    "a was held",
		},
		{name: "held after error", services: []fakeService{{err: errBroken}, {err: errHeld}}, failures: 1},
		{
			name:       "leaked lock",
			services:   []fakeService{{tokens: []uint64{1}}},
			leaked:     []string{"a"},
			violations: 1,
			problem:    "a was leaked",
		},
		{name: "leaked after error", services: []fakeService{{err: errBroken}}, leaked: []string{"a"}, failures: 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			tr := newTracker()
			for i := range c.services {
				tr.acquireRelease(t.Context(), c.services[i].tryLock, "a", nil)
			}
			tr.recordLeaked(c.leaked)
			attempts, failures, timeouts, violations := tr.counts()
			if attempts != len(c.services) || failures != c.failures || timeouts != c.timeouts ||
				violations != c.violations {
				t.Errorf("got %d attempts, %d failures, %d timeouts, %d violations; want %d, %d, %d, %d",
					attempts, failures, timeouts, violations, len(c.services), c.failures, c.timeouts, c.violations)
			}
			got := strings.Join(tr.problems(), "\n")
			if !strings.Contains(got, c.problem) || strings.Contains(got, "detail") {
				t.Errorf("problems = %q, want %q and only the first line of each error", got, c.problem)
			}
		})
	}
}

func TestTrackerDetectsConcurrentHolders(t *testing.T) {
	tr := newTracker()
	first, second, third := tr.newAttempt("a"), tr.newAttempt("a"), tr.newAttempt("a")
	first.recordGrant(1)
	second.recordGrant(2)
	first.recordRelease()
	second.recordRelease()
	third.recordGrant(3)
	if _, _, _, violations := tr.counts(); violations != 1 ||
		!strings.Contains(tr.violations[0], "attempt 2 while attempt 1") {
		t.Errorf("got %d violations, want 1 for concurrent holders: %v", violations, tr.problems())
	}
}

func TestTrackerDistinguishesTimeoutsFromErrors(t *testing.T) {
	tr := newTracker()
	ctx, cancel := context.WithTimeoutCause(t.Context(), time.Nanosecond, errTimeout)
	defer cancel()
	<-ctx.Done()
	tr.newAttempt("a").recordError(normalizeTimeout(ctx, errors.New("rpc error: deadline exceeded")))
	tr.newAttempt("a").recordError(normalizeTimeout(t.Context(), errors.New("rpc error: unavailable")))
	if _, failures, timeouts, _ := tr.counts(); failures != 1 || timeouts != 1 {
		t.Errorf("got %d failures and %d timeouts, want 1 of each", failures, timeouts)
	}
}

func TestReport(t *testing.T) {
	newResult := func(first, waiter int, each ...int) result {
		d := milliseconds(first, waiter)
		return result{FirstGrant: d[0], WaiterGrant: d[1], SessionGrants: milliseconds(each...)}
	}
	good := &scenario{
		fault:   faults[0],
		system:  lockd,
		tracker: newTracker(),
		results: []result{newResult(100, 400, 100, 110, 120, 130), newResult(200, 500, 200, 210, 220, 230)},
	}
	slow := &scenario{
		fault:   faults[1],
		system:  lockd,
		tracker: newTracker(),
		results: []result{newResult(700, 700, 700, 700, 700, 700)},
	}
	other := &scenario{fault: faults[1], system: etcd, tracker: newTracker(), results: []result{newResult(0, 0)}}
	other.tracker.newAttempt("a").recordError(errors.New("unavailable"))
	for _, c := range []struct {
		scenario *scenario
		want     string
	}{
		{good, "| kill -9 | lockd | **100** ✓ | 200 | 200 | 200 | 130 | 230 | 400 | 500 | 0 | 0 | 0 | 0 | 0 |"},
		{slow, "| SIGSTOP | lockd | **700** ✗ | 700 | 700 | 700 | 700 | 700 | 700 | 700 | 0 | 0 | 0 | 0 | 0 |"},
		{other, "| SIGSTOP | etcd | **-** | - | - | - | - | - | - | - | 1 | 1 | 0 | 0 | 0 |"},
	} {
		if got := c.scenario.row(); got != c.want {
			t.Errorf("got row\n%s\nwant\n%s", got, c.want)
		}
	}
	r := report{scenarios: []*scenario{good, slow, other}}
	if err := r.check(); err != nil {
		t.Errorf("check = %v, want nil", err)
	}
	for name, mutate := range map[string]func(c *scenario){
		"failed attempt":       func(c *scenario) { c.tracker.newAttempt("a").recordError(errors.New("lost")) },
		"timeout":              func(c *scenario) { c.tracker.newAttempt("a").recordError(errTimeout) },
		"leaked lock":          func(c *scenario) { c.tracker.recordLeaked([]string{"a"}) },
		"lost session":         func(c *scenario) { c.results[0].LostSessions = 1 },
		"missing grant":        func(c *scenario) { c.results[0].SessionGrants = c.results[0].SessionGrants[1:] },
		"missing waiter grant": func(c *scenario) { c.results[0].WaiterGrant = 0 },
	} {
		bad := &scenario{
			fault:   faults[0],
			system:  lockd,
			tracker: newTracker(),
			results: []result{newResult(100, 400, 100, 110, 120, 130)},
		}
		mutate(bad)
		if err := (report{scenarios: []*scenario{good, bad}}).check(); err == nil {
			t.Errorf("%s: check = nil, want error", name)
		}
	}
}

func TestParseFlags(t *testing.T) {
	for _, args := range [][]string{{"-systems", "etcd,none"}, {"-faults", "none"}, {"-kills", "0"}} {
		if _, err := parse(args); err == nil {
			t.Errorf("parse(%v) succeeded, want error", args)
		}
	}
	p, err := parse([]string{"-systems", "etcd,lockd", "-faults", "cut", "-kills", "3"})
	if err != nil || len(p.systems) != 2 || p.systems[0].name != "etcd" || len(p.faults) != 1 || p.kills != 3 {
		t.Errorf("parse = %+v, %v; want systems etcd and lockd, 1 fault and 3 kills", p, err)
	}
}

func TestFreezeDelays(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	grants := []timedGrant{{at(0), at(1)}, {at(1), at(11)}, {at(11), at(16)}, {at(17), at(19)}}
	if got := longestGap(grants, at(8)); got != 5*time.Second {
		t.Errorf("longestGap = %v, want 5s", got)
	}
	if got := firstGrantAfter(grants, at(10)); got != 6*time.Second {
		t.Errorf("firstGrantAfter = %v, want 6s", got)
	}
}
