package locktable_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/session"
)

// run acquires a lock and releases it with an outcome. It returns the outcome of the previous run.
func (fx *fixture) run(s session.Ref, name string, isJob bool, outcome locktypes.Outcome) locktypes.Outcome {
	fx.t.Helper()
	acquire := &locktable.Acquire{Request: fx.request(s), Names: []string{name}, Mode: locktable.Exclusive}
	if isJob {
		acquire.Options = &locktable.Options{Jobs: 1}
	}
	granted := fx.apply(acquire).Reply
	fx.expect(granted.Code, locktable.Granted)
	release := &locktable.Release{Request: fx.request(s), Name: name, Token: granted.Token}
	release.Options = &locktable.Options{Result: locktable.Result{Outcome: outcome}}
	fx.expect(fx.apply(release).Reply.Code, locktable.OK)
	return granted.PreviousResult.Outcome
}

// reload rebuilds the table from its records.
func (fx *fixture) reload() {
	fx.t.Helper()
	store := newMemStore()
	store.lastChanges = fx.table.All()
	for _, r := range store.lastChanges.Records {
		store.records[string(r.Key)] = r.Value
	}
	fx.table = store.load(fx.t)
}

func TestFloodOfSuccessesEvictsOnlyTheOldestSuccesses(t *testing.T) {
	fx := newFixture(t)
	s := fx.open()
	fx.run(s, "failed", false, locktypes.Failed)
	fx.run(s, "interrupted", false, locktypes.Interrupted)
	fx.run(s, "job", true, locktypes.Succeeded)
	for _, name := range numberedNames("flood/", 0, locktable.MaxRunsPerOutcome) {
		fx.run(s, name, false, locktypes.Succeeded)
	}
	fx.run(s, "too soon", false, locktypes.Succeeded)
	if got := fx.run(s, "too soon", false, locktypes.Failed); got != locktypes.NoOutcome {
		t.Errorf("previous outcome of a success during the flood = %v, want none", got)
	}
	fx.clock += time.Minute
	fx.run(s, "later", false, locktypes.Succeeded)
	for name, want := range map[string]locktypes.Outcome{
		"failed": locktypes.Failed, "interrupted": locktypes.Interrupted, "job": locktypes.Succeeded,
		"flood/1": locktypes.Succeeded, "later": locktypes.Succeeded,
	} {
		if got := fx.run(s, name, false, want); got != want {
			t.Errorf("previous outcome of %s = %v, want %v", name, got, want)
		}
	}
	if got := fx.run(s, "flood/0", false, locktypes.Failed); got != locktypes.NoOutcome {
		t.Errorf("previous outcome of the oldest success = %v, want none", got)
	}
}

func TestEvictedJobKeepsItsFailure(t *testing.T) {
	fx := newFixtureAtVersion(t, locktable.VersionOptions)
	s := fx.open()
	fx.run(s, "failed", true, locktypes.Failed)
	for _, name := range numberedNames("job/", 0, locktable.MaxJobs+1) {
		fx.run(s, name, true, locktypes.Succeeded)
	}
	if got := fx.run(s, "failed", false, locktypes.Succeeded); got != locktypes.Failed {
		t.Errorf("previous outcome = %v, want failed", got)
	}
}

func TestJobThatRanLongestAgoIsEvicted(t *testing.T) {
	fx := newFixture(t)
	s, names := fx.open(), numberedNames("job/", 0, locktable.MaxJobs)
	for _, name := range names {
		fx.run(s, name, true, locktypes.Succeeded)
	}
	fx.run(s, names[0], true, locktypes.Failed)
	fx.reload() // The order of eviction must survive a restart.
	fx.run(s, "new", true, locktypes.Succeeded)
	var got []string
	for job := range fx.table.Jobs() {
		got = append(got, job.Name)
	}
	if want := append(names[2:], names[0], "new"); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("got %d jobs, starting with %s; want all but %s", len(got), got[0], names[1])
	}
}

// The result of a retained hold remains if an operator releases the lease that retains it.
func TestReleaseOfRetainedHoldKeepsResult(t *testing.T) {
	fx := newFixture(t)
	s := fx.open()
	token := fx.apply(&locktable.Acquire{
		Request: fx.request(s), Names: []string{"x"}, Mode: locktable.Exclusive, MinHold: time.Hour,
	}).Reply.Token
	report := locktable.Header{Options: largestReport()}
	fx.clock = time.Second
	fx.apply(&locktable.Release{Header: report, Request: fx.request(s), Name: "x", Token: token})
	var events []locktable.Event
	for _, after := range []time.Duration{time.Minute, 0} {
		fx.clock += time.Second
		v, _ := fx.table.Lock("x", 1)
		events = fx.apply(&locktable.ReleaseLease{Name: "x", ID: v.Holders[0].Lease, Token: token, After: after}).Events
	}
	if got := events[0].WorkEnd.OrZero(); got.Result != report.Options.Result || got.At != time.Second {
		t.Errorf("the hold ended with %+v, want the result and the time of the first release", got)
	}
	if got := fx.run(s, "x", false, locktypes.Succeeded); got != locktypes.Failed {
		t.Errorf("previous outcome = %v, want failed", got)
	}
}

// Each name of a hold has its own run record. Entries stay within the limits while such holds
// expire, are released and evict other records.
func TestRunsOfLargestHoldsRespectEntryLimits(t *testing.T) {
	tier.Full(t)
	// The size of the grants determines how far the last one exceeds the budget.
	for valueLen := locktable.MaxValueLen; valueLen >= 0; valueLen -= 16 << 10 {
		fx := newFixture(t)
		s, batch := fx.open(), 0
		newNames := func() []string {
			batch++
			prefix := fmt.Sprint(strings.Repeat("n", locktable.MaxNameLen-6), 100+batch)
			return numberedNames(prefix, 100, locktable.MaxNames)
		}
		apply := func(cmd locktable.Command, want locktable.Code) locktable.Reply {
			reply := fx.apply(cmd).Reply
			fx.checkEntryLimits()
			fx.expect(reply.Code, want)
			return reply
		}
		lease := func(names []string, ttl time.Duration, valueLen int) *locktable.Acquire {
			req := fx.request(s)
			return &locktable.Acquire{
				Options: &locktable.Options{Jobs: math.MaxUint64},
				Request: req, Names: names, Mode: locktable.Exclusive, Wait: locktable.Forever, Owner: req.Seq,
				LeaseID: session.ID{1}, LeaseTTL: ttl,
				Value: make([]byte, valueLen), Metadata: make([]byte, session.MaxMetadata),
			}
		}
		for _, isRelease := range []bool{false, true, false, true} {
			names := newNames()
			token := apply(lease(names, time.Hour, 0), locktable.Granted).Token
			apply(lease(names, time.Hour, locktable.MaxValueLen), locktable.Queued)
			for i := range 2 * locktable.MaxJobs / locktable.MaxNames {
				expiring := newNames()
				apply(lease(expiring, time.Second, 0), locktable.Granted)
				if i%2 == 1 {
					apply(lease(expiring, time.Hour, valueLen), locktable.Queued)
				}
			}
			fx.clock += time.Second
			if isRelease {
				report := locktable.Header{Options: largestReport()}
				report.Options.Lost = true
				release := &locktable.ReleaseLease{Header: report, Name: names[0], ID: session.ID{1}, Token: token}
				apply(release, locktable.OK)
			} else {
				apply(lease(newNames(), time.Hour, locktable.MaxValueLen), locktable.Granted)
			}
			fx.tickAll()
		}
	}
}
