package locktable_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/session"
)

const day = 24 * time.Hour

// jobFixture runs a daily job whose periods start at noon. It reloads the table after each step.
type jobFixture struct {
	*fixture
	outages time.Duration // wall-clock time that has passed without cluster time
}

type jobRun struct {
	fx    *jobFixture
	a     locktable.Acquire
	reply locktable.Reply
}

func newJobFixture(t *testing.T) *jobFixture { return &jobFixture{fixture: newFixture(t)} }

func (fx *jobFixture) now() uint64 { return uint64(noon.Add(fx.clock + fx.outages).UnixMilli()) }

func (fx *jobFixture) pass(d time.Duration) {
	fx.clock += d
	fx.apply(&locktable.Tick{Term: 1})
	fx.reload()
}

// daily returns the request for the run in the period with the given number.
func (fx *jobFixture) daily(n int) locktable.Acquire {
	start := noon.Add(time.Duration(n) * day)
	a := exclusiveOn("job")
	a.Wait, a.Options = locktable.Forever, &locktable.Options{
		Every: "0 12 * * * UTC", UnixMilli: fx.now(), StartedAt: uint64(start.UnixMilli()),
		Period: locktable.Period{Start: uint64(start.UnixMilli()), End: uint64(start.Add(day).UnixMilli())},
	}
	return a
}

// atLeast returns the request of a job whose period starts now and lasts an hour.
func (fx *jobFixture) atLeast(retryFailed bool) locktable.Acquire {
	a := exclusiveOn("job")
	a.Wait, a.MinHold = 0, time.Hour
	a.Options = &locktable.Options{RetryFailed: retryFailed, StartedAt: fx.now(), UnixMilli: fx.now()}
	if retryFailed {
		a.Wait = 30 * time.Minute
	}
	return a
}

func otherWork() locktable.Acquire {
	a := exclusiveOn("job")
	a.Wait = locktable.Forever
	return a
}

func (fx *jobFixture) send(a locktable.Acquire, want locktable.Code) *jobRun {
	fx.t.Helper()
	a.Request = fx.request(fx.open())
	r := &jobRun{fx: fx, a: a}
	r.expect(want)
	fx.reload()
	return r
}

// expect repeats the request, which returns its current state.
func (r *jobRun) expect(want locktable.Code) *jobRun {
	r.fx.t.Helper()
	r.reply = r.fx.apply(&r.a).Reply
	r.fx.expect(r.reply.Code, want)
	return r
}

func (r *jobRun) end(outcome locktypes.Outcome) {
	r.fx.t.Helper()
	release := &locktable.Release{Request: r.fx.request(r.a.Session), Name: r.a.Names[0], Token: r.reply.Token}
	release.Options = &locktable.Options{Result: locktable.Result{Outcome: outcome}, UnixMilli: r.fx.now()}
	r.fx.expect(r.fx.apply(release).Reply.Code, locktable.OK)
	r.fx.reload()
}

func (r *jobRun) crash() {
	r.fx.apply(&locktable.Expire{Term: 1, Lives: []session.Ref{r.a.Session}})
	r.fx.tickAll()
}

func TestPeriodSucceedsOnce(t *testing.T) {
	fx := newJobFixture(t)
	first, standby := fx.send(fx.daily(0), locktable.Granted), fx.send(fx.daily(0), locktable.Queued)
	first.end(locktypes.Succeeded)
	standby.expect(locktable.Skipped)
	fx.send(exclusiveOn("job"), locktable.Granted).end(locktypes.Failed)
	fx.pass(23 * time.Hour)
	fx.send(fx.daily(0), locktable.Skipped)
	fx.outages = time.Hour
	fx.send(fx.daily(0), locktable.Skipped)
	fx.send(fx.daily(1), locktable.Granted).end(locktypes.Succeeded)
	fx.expect(fx.apply(&locktable.ForgetJob{Name: "job"}).Reply.Code, locktable.OK)
	fx.send(fx.daily(1), locktable.Granted)
}

func TestSchedulesOfOneLockHaveTheirOwnPeriods(t *testing.T) {
	fx := newJobFixture(t)
	for hour := range 12 {
		hourly := fx.daily(0)
		hourly.Options.Every = "@hourly"
		hourly.Options.Period = locktable.Period{Start: fx.now(), End: fx.now() + uint64(time.Hour.Milliseconds())}
		fx.send(hourly, locktable.Granted).end(locktypes.Succeeded)
		if hour == 0 {
			fx.send(fx.daily(0), locktable.Granted).end(locktypes.Succeeded)
		}
		fx.send(fx.daily(0), locktable.Skipped)
		fx.pass(time.Hour)
	}
}

func TestOnlyAReportedRunCompletesAScheduledJob(t *testing.T) {
	fx := newJobFixture(t)
	fx.send(fx.daily(0), locktable.Granted).end(locktypes.NoOutcome)
	other := otherWork()
	other.Options = &locktable.Options{ExpectEvery: day, UnixMilli: fx.now()}
	fx.send(other, locktable.Granted).end(locktypes.Succeeded)
	if got := fx.job("job"); got.Outcome != locktypes.Interrupted || got.Schedule.Text == "" {
		t.Errorf("got %+v, want an interrupted job with its schedule", got)
	}
	fx.pass(time.Minute)
	fx.send(fx.daily(0), locktable.Granted)
}

func TestOtherWorkBeforeTheFirstRunIsNoSuccess(t *testing.T) {
	for _, other := range []locktable.Acquire{exclusiveOn("job"), sharedOn("job")} {
		fx := newJobFixture(t)
		other.Options = &locktable.Options{ExpectEvery: day, UnixMilli: fx.now()}
		fx.send(other, locktable.Granted).end(locktypes.Succeeded)
		fx.send(fx.daily(0), locktable.Granted)
	}
}

func TestRetryDelayGrows(t *testing.T) {
	fx := newJobFixture(t)
	run := fx.send(fx.daily(0), locktable.Granted)
	for i, seconds := range []int{10, 20, 40, 80, 160, 320, 600, 600} {
		var standby *jobRun
		if i%2 == 0 {
			standby = fx.send(fx.daily(0), locktable.Queued)
			run.crash()
		} else {
			run.end(locktypes.Failed)
			standby = fx.send(fx.daily(0), locktable.Queued)
		}
		fx.pass(time.Duration(seconds)*time.Second - 1)
		standby.expect(locktable.Queued)
		fx.pass(1)
		run = standby.expect(locktable.Granted)
	}
	run.end(locktypes.Failed)
	try := fx.daily(0)
	try.Wait = 0
	fx.send(try, locktable.Granted)
}

func TestAttemptsLimitOnePeriod(t *testing.T) {
	fx := newJobFixture(t)
	once := func(n int) locktable.Acquire {
		a := fx.daily(n)
		a.Options.Attempts = 1
		return a
	}
	unused := fx.send(once(0), locktable.Granted)
	fx.apply(&locktable.Cancel{Session: unused.a.Session, Seq: 2, Target: 1, Name: "job"})
	run, standby := fx.send(once(0), locktable.Granted), fx.send(once(0), locktable.Queued)
	run.crash()
	standby.expect(locktable.RunFailed)
	fx.send(once(0), locktable.RunFailed)
	fx.pass(day)
	fx.send(once(1), locktable.Granted)
}

func TestOtherWorkIsNoRun(t *testing.T) {
	for _, request := range []func(*jobFixture) locktable.Acquire{
		func(fx *jobFixture) locktable.Acquire { return fx.daily(0) },
		func(fx *jobFixture) locktable.Acquire {
			a := fx.atLeast(true)
			a.Options.ExpectEvery = day
			return a
		},
	} {
		fx := newJobFixture(t)
		run, other := fx.send(request(fx), locktable.Granted), fx.send(otherWork(), locktable.Queued)
		standby := fx.send(request(fx), locktable.Queued)
		run.end(locktypes.Failed)
		other.expect(locktable.Granted).end(locktypes.Succeeded)
		if got := fx.job("job").Outcome; got != locktypes.Failed {
			t.Errorf("after other work, the job has the outcome %v", got)
		}
		fx.pass(time.Minute)
		standby.expect(locktable.Granted)
	}
}

func TestStandbyEndsWithTheCause(t *testing.T) {
	fx := newJobFixture(t)
	run, standby := fx.send(fx.daily(0), locktable.Granted), fx.send(fx.daily(0), locktable.Queued)
	fx.pass(day - 3*time.Second)
	standby.expect(locktable.Queued)
	fx.pass(time.Second)
	standby.expect(locktable.RunUnfinished)
	fx.pass(2 * time.Second)
	fx.send(fx.daily(0), locktable.PeriodOver)
	standby = fx.send(fx.daily(1), locktable.Queued)
	fx.pass(2 * time.Hour)
	standby.expect(locktable.RunBlocked)

	// The limit on the wait for an earlier run does not apply to a run of the same period.
	next, standby := fx.send(fx.daily(1), locktable.Queued), fx.send(fx.daily(1), locktable.Queued)
	run.end(locktypes.Succeeded)
	fx.pass(3 * time.Hour)
	standby.expect(locktable.Queued)
	next.expect(locktable.Granted).end(locktypes.Succeeded)
	standby.expect(locktable.Skipped)
}

func TestWrongClocksNeitherRepeatNorSuppressRuns(t *testing.T) {
	fx := newJobFixture(t)
	onWrongMachine := func(n int) locktable.Acquire {
		a := fx.daily(n)
		a.Options.UnixMilli = a.Options.StartedAt
		return a
	}
	fx.send(fx.daily(1), locktable.ClockAhead)
	fx.send(onWrongMachine(365), locktable.Granted).end(locktypes.Succeeded)
	for n := range 20 {
		fx.send(fx.daily(n), locktable.Granted).end(locktypes.Succeeded)
		fx.send(onWrongMachine(max(n-1, 0)), locktable.Skipped)
		fx.pass(day)
	}
	fx.send(onWrongMachine(3), locktable.PeriodOver)
}

func TestLateReportCompletesPeriod(t *testing.T) {
	for _, hasExpired := range []bool{false, true} {
		fx := newJobFixture(t)
		run, standby := fx.send(fx.daily(0), locktable.Granted), fx.send(fx.daily(0), locktable.Queued)
		report := fx.daily(0)
		report.Wait, report.Options.Completed = 0, run.reply.Token
		if hasExpired {
			run.crash()
		}
		fx.send(report, locktable.Skipped)
		run.crash()
		standby.expect(locktable.Skipped)
		if got := fx.job("job"); got.Outcome != locktypes.Succeeded || got.Last.Token != run.reply.Token {
			t.Errorf("expired before the report = %t: got %+v, want the success of the run", hasExpired, got)
		}
	}
}

func TestMinimumHoldOfJobIsAPeriod(t *testing.T) {
	fx := newJobFixture(t)
	run := fx.send(fx.atLeast(false), locktable.Granted)
	fx.send(fx.atLeast(false), locktable.Held)
	run.end(locktypes.Failed)
	fx.send(fx.atLeast(false), locktable.RunFailed)
	retry := fx.send(fx.atLeast(true), locktable.Queued)
	fx.pass(10 * time.Second)
	retry.expect(locktable.Granted).end(locktypes.Succeeded)
	unmarked := fx.atLeast(false)
	unmarked.Options.StartedAt = 0
	fx.send(unmarked, locktable.Skipped)

	fx.outages = time.Hour + time.Minute
	run = fx.send(fx.atLeast(false), locktable.Granted)
	fx.pass(2 * time.Hour)
	fx.send(fx.atLeast(false), locktable.RunBlocked)
	run.end(locktypes.NoOutcome)
	fx.pass(time.Hour)
	fx.expect(fx.apply(&locktable.ForgetJob{Name: "job"}).Reply.Code, locktable.Gone)
}

func TestRunsOfVersion8CountAfterTheUpgrade(t *testing.T) {
	for _, endsBefore := range []bool{true, false} {
		fx := &jobFixture{fixture: newFixtureAtVersion(t, locktable.VersionJobs)}
		old := fx.atLeast(true)
		old.Options.StartedAt, old.Options.ExpectEvery = 0, day
		run := fx.send(old, locktable.Granted)
		if endsBefore {
			run.end(locktypes.Succeeded)
		}
		fx.apply(&locktable.Upgrade{Term: 1, Version: locktable.VersionPeriods})
		if !endsBefore {
			standby := fx.send(fx.atLeast(true), locktable.Queued)
			run.end(locktypes.Succeeded)
			standby.expect(locktable.Skipped)
		}
		fx.send(fx.atLeast(true), locktable.Skipped)
		fx.pass(5 * time.Hour)
		fx.send(fx.daily(0), locktable.Skipped)
		fx.pass(19 * time.Hour)
		fx.send(fx.daily(1), locktable.Granted)
	}
}

// The standbys that do not fit into the entry of the success must not be granted either.
func TestSuccessSkipsManyScheduledStandbys(t *testing.T) {
	fx := newJobFixture(t)
	run := fx.send(fx.daily(0), locktable.Granted)
	for range 3 * locktable.MaxEntryRecords {
		fx.acquireInNewSession(fx.daily(0), locktable.Queued)
	}
	other := fx.send(otherWork(), locktable.Queued)
	run.end(locktypes.Succeeded)
	fx.table.Cut()
	fx.tickAll()
	other.expect(locktable.Granted)
}

func TestFullJobTableRejectsNewJobs(t *testing.T) {
	tier.Full(t)
	fx := newJobFixture(t)
	names := numberedNames("job/", 0, locktypes.MaxJobs+1)
	for _, a := range []locktable.Acquire{fx.daily(0), fx.atLeast(false)} {
		s := fx.open()
		request := func(name string) locktable.Code {
			a.Request, a.Names = fx.request(s), []string{name + a.Options.Every}
			return fx.apply(&a).Reply.Code
		}
		for _, name := range slices.Backward(names[1:]) {
			fx.expect(request(name), locktable.Granted)
		}
		fx.expect(request(names[0]), locktable.JobTableFull)
		fx.apply(&locktable.ForgetJob{Name: names[1] + a.Options.Every})
		fx.expect(request(names[0]), locktable.Granted)
	}
}

func TestCostOfJobsDueTogetherIsLinear(t *testing.T) {
	cost := func(jobs int) (total int) {
		fx := newJobFixture(t)
		add := func(cmd locktable.Command, want locktable.Code) uint64 {
			r := fx.apply(cmd).Reply
			fx.expect(r.Code, want)
			total += fx.table.Cost().Records + fx.table.Cost().Steps
			return r.Token
		}
		var releases []locktable.Command
		for _, name := range numberedNames("job/", 0, jobs) {
			for _, want := range []locktable.Code{locktable.Granted, locktable.Queued, locktable.Queued} {
				s, a := fx.open(), fx.daily(0)
				a.Request, a.Names = fx.request(s), []string{name}
				if token := add(&a, want); token != 0 {
					releases = append(releases,
						&locktable.Release{Header: succeeded, Request: fx.request(s), Name: name, Token: token})
				}
			}
		}
		for _, release := range releases {
			add(release, locktable.OK)
		}
		if holds, waits := fx.table.Totals(); holds+waits != 0 {
			t.Errorf("%d holds and %d waits remain", holds, waits)
		}
		return total
	}
	if few, many := cost(1000), cost(10_000); many > 10*few {
		t.Errorf("1,000 jobs cost %d, but 10,000 cost %d", few, many)
	}
}
