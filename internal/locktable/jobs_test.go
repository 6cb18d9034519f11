package locktable_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

var noon = time.Date(2027, 1, 1, 12, 0, 0, 0, time.UTC)

var succeeded = locktable.Header{Options: &locktable.Options{Result: locktable.Result{Outcome: locktypes.Succeeded}}}

// startJob acquires a lock with a job prefix at a wall-clock time.
func (fx *fixture) startJob(s session.Ref, name string, interval time.Duration, at time.Time) uint64 {
	fx.t.Helper()
	a := &locktable.Acquire{Request: fx.request(s), Names: []string{name}, Mode: locktable.Exclusive}
	a.Options = &locktable.Options{Jobs: 1, ExpectEvery: interval, UnixMilli: uint64(at.UnixMilli())}
	r := fx.apply(a).Reply
	fx.expect(r.Code, locktable.Granted)
	return r.Token
}

func (fx *fixture) runJob(s session.Ref, name string, interval time.Duration, at time.Time, outcome locktypes.Outcome) {
	fx.t.Helper()
	token := fx.startJob(s, name, interval, at)
	release := &locktable.Release{Request: fx.request(s), Name: name, Token: token}
	release.Options = &locktable.Options{Result: locktable.Result{Outcome: outcome}, UnixMilli: uint64(at.UnixMilli())}
	fx.expect(fx.apply(release).Reply.Code, locktable.OK)
}

// job returns a row of the job table, or the zero value.
func (fx *fixture) job(name string) locktable.JobDetails {
	for job := range fx.table.JobTable() {
		if job.Name == name {
			return job
		}
	}
	return locktable.JobDetails{}
}

func TestFloodEvictsOnlyHealthyUndeclaredJobs(t *testing.T) {
	for _, flood := range []locktypes.Outcome{locktypes.NoOutcome, locktypes.Succeeded, locktypes.Failed} {
		fx := newFixture(t)
		s := fx.open()
		fx.runJob(s, "healthy", 0, noon, locktypes.Succeeded)
		fx.runJob(s, "failed", 0, noon, locktypes.Failed)
		fx.runJob(s, "interrupted", 0, noon, locktypes.Interrupted)
		fx.runJob(s, "overdue", 0, noon.Add(-27*time.Hour), locktypes.Succeeded)
		fx.runJob(s, "declared", time.Hour, noon, locktypes.Succeeded)
		fx.startJob(s, "running", 0, noon)
		fx.runJob(s, "regular", 0, noon, locktypes.Succeeded)
		fx.runJob(s, "regular", 0, noon, locktypes.Succeeded)
		fx.reload()
		for _, name := range numberedNames("flood/", 0, locktable.MaxJobs) {
			fx.runJob(s, name, 0, noon, flood)
		}
		fx.runJob(s, "new", time.Hour, noon, locktypes.Succeeded)
		for name, want := range map[string]bool{
			"failed": true, "interrupted": true, "overdue": true, "declared": true, "running": true,
			"healthy": flood == locktypes.NoOutcome, "regular": flood != locktypes.Failed, "new": true,
		} {
			if got := fx.job(name).Name != ""; got != want {
				t.Errorf("flood of %v: %s is listed = %t, want %t", flood, name, got, want)
			}
		}
		if got := fx.table.JobRoom(); got != 0 {
			t.Errorf("flood of %v: got room for %d jobs, want a full table", flood, got)
		}
	}
}

func TestNewJobEvictsRegularJobAsLastResort(t *testing.T) {
	fx := newFixture(t)
	s := fx.open()
	for _, name := range slices.Repeat(numberedNames("job/", 0, locktable.MaxJobs), 2) {
		fx.runJob(s, name, 0, noon, locktypes.Succeeded)
	}
	fx.runJob(s, "new", 0, noon, locktypes.Failed)
	if got := fx.job("new"); got.Outcome != locktypes.Failed {
		t.Errorf("got %+v, want a failed job", got)
	}
}

func TestJobIsDueAfterItsLastSuccess(t *testing.T) {
	fx := newFixture(t)
	s := fx.open()
	const m = time.Minute
	for _, step := range []struct {
		about             string
		interval, at, due time.Duration
		outcome           locktypes.Outcome
	}{
		{"first run fails", 60 * m, 0, 90 * m, locktypes.Failed},
		{"second run fails", 60 * m, 60 * m, 90 * m, locktypes.Failed},
		{"other work succeeds", 0, 65 * m, 90 * m, locktypes.Succeeded},
		{"third run succeeds", 60 * m, 70 * m, 160 * m, locktypes.Succeeded},
		{"clock is ahead", 60 * m, 9000 * m, 9090 * m, locktypes.Succeeded},
		{"clock is corrected", 60 * m, 180 * m, 270 * m, locktypes.Succeeded},
		{"interval changes", 24 * time.Hour, 240 * m, 180*m + 26*time.Hour, locktypes.NoOutcome},
	} {
		fx.runJob(s, "job", step.interval, noon.Add(step.at), step.outcome)
		fx.reload()
		if got := fx.job("job").Due.Sub(noon); got != step.due {
			t.Errorf("%s: due after %v, want %v", step.about, got, step.due)
		}
	}
}

func TestExpiredRunHasTimeAndHolder(t *testing.T) {
	fx := newFixture(t)
	fx.clock = time.Hour
	s := session.Ref{ID: session.ID{1}}
	s.Index = fx.apply(&locktable.Open{ID: s.ID, TTL: time.Minute, Metadata: []byte("host")}).Reply.Index
	fx.startJob(s, "job", 0, noon)
	fx.clock += time.Minute
	fx.apply(&locktable.Expire{Term: 1, Lives: []session.Ref{s}})
	got := fx.job("job").Last
	if got.Ended.Sub(noon) != time.Minute || got.Took != time.Minute || string(got.Metadata) != "host" {
		t.Errorf("got the last run %+v, want one minute on host", got)
	}
}

// The run outlasts its minimum hold time, so only the stored success keeps the standbys that do not
// fit into the entry from being granted.
func TestSuccessSkipsManyStandbysWithinEntryLimits(t *testing.T) {
	fx := newFixtureAtVersion(t, locktable.VersionJobs)
	standby := exclusiveOn("job")
	standby.MinHold, standby.Options = time.Second, &locktable.Options{RetryFailed: true}
	s := fx.open()
	token := fx.startJob(s, "job", 0, noon)
	const standbys = 3 * locktable.MaxEntryRecords
	for range standbys {
		fx.acquireInNewSession(standby, locktable.Queued)
	}
	fx.acquireInNewSession(exclusiveOn("job"), locktable.Queued)
	var cmd locktable.Command = &locktable.Release{Header: succeeded, Request: fx.request(s), Name: "job", Token: token}
	var got []locktable.Code
	fx.table.Cut()
	for hasWork := true; hasWork; hasWork = fx.table.Work().Left {
		for _, e := range fx.apply(cmd).Effects {
			if e.Kind == locktable.WaitEnded {
				got = append(got, e.Reply.Code)
			}
		}
		fx.checkEntryLimits()
		fx.reload()
		cmd = &locktable.Tick{Term: 1}
	}
	want := append(slices.Repeat([]locktable.Code{locktable.Skipped}, standbys), locktable.Granted)
	if !slices.Equal(got, want) {
		t.Errorf("%d waits ended as %v, want %d skips and a grant", len(got), slices.Compact(got), standbys)
	}
}

// A reader does not do the work for which a standby waits.
func TestSuccessOfReaderDoesNotSkipStandby(t *testing.T) {
	fx := newFixtureAtVersion(t, locktable.VersionJobs)
	s := fx.open()
	token := fx.acquire(s, locktable.Shared, 0, "job").Token
	standby := exclusiveOn("job")
	standby.MinHold, standby.Options = time.Second, &locktable.Options{RetryFailed: true}
	fx.acquireInNewSession(standby, locktable.Queued)
	release := &locktable.Release{Header: succeeded, Request: fx.request(s), Name: "job", Token: token}
	effects := fx.apply(release).Effects
	isGrant := func(e locktable.Effect) bool {
		return e.Kind == locktable.WaitEnded && e.Reply.Code == locktable.Granted
	}
	if !slices.ContainsFunc(effects, isGrant) {
		t.Errorf("got the effects %+v, want a grant to the standby", effects)
	}
}

// The leader must find the guard of a job's key, or the key could be put after its deadline.
func TestGuardIsFoundBehindOptions(t *testing.T) {
	for _, account := range []*locktable.Account{nil, {Name: "a"}} {
		cmd := &locktable.UpdateKeys{Guard: locktable.KeyGuard{Term: 1, Revision: 1}}
		cmd.For, cmd.Options = account, &locktable.Options{Jobs: 1, UnixMilli: 1}
		if locktable.DecodeGuarded(locktable.Encode(cmd)) == nil {
			t.Errorf("account %v: the command is not recognized as guarded", account)
		}
	}
}

// If the minimum hold time counted from the grant, a retry would make all hosts skip the next run.
func TestRetryDoesNotReachIntoNextPeriod(t *testing.T) {
	fx := newFixtureAtVersion(t, locktable.VersionJobs)
	start := func(s session.Ref) locktable.Code {
		a := exclusiveOn("job")
		a.Request, a.Wait, a.MinHold = fx.request(s), 40*time.Second, 50*time.Second
		a.Options = &locktable.Options{RetryFailed: true}
		return fx.apply(&a).Reply.Code
	}
	first, second := fx.open(), fx.open()
	fx.expect(start(first), locktable.Granted)
	fx.expect(start(second), locktable.Queued)
	fx.clock = 15 * time.Second
	fx.apply(&locktable.Expire{Term: 1, Lives: []session.Ref{first}})
	fx.apply(&locktable.Release{Header: succeeded, Request: fx.request(second), Name: "job", Token: fx.table.Counter()})
	fx.clock = 49 * time.Second
	fx.expect(start(fx.open()), locktable.Skipped)
	fx.clock = time.Minute
	fx.expect(start(fx.open()), locktable.Granted)
}

func TestModeOfDeclarationSelectsRuns(t *testing.T) {
	for _, test := range []struct {
		about          string
		writer, reader time.Duration // intervals
		outcome        locktypes.Outcome
		isRun          bool
	}{
		{"exclusive job", time.Hour, 0, locktypes.Succeeded, false},
		{"shared job after a failed writer", 0, time.Hour, locktypes.Failed, true},
		{"no interval", 0, 0, locktypes.Succeeded, true},
		{"no interval, after a failed writer", 0, 0, locktypes.Failed, false},
	} {
		fx := newFixture(t)
		s := fx.open()
		fx.runJob(s, "job", test.writer, noon, test.outcome)
		fx.reload()
		a := sharedOn("job")
		a.Request, a.Options = fx.request(s), &locktable.Options{Jobs: 1, ExpectEvery: test.reader}
		token := fx.apply(&a).Reply.Token
		isRunning := fx.job("job").Running.Token == token
		fx.apply(&locktable.Release{Header: succeeded, Request: fx.request(s), Name: "job", Token: token})
		if isLast := fx.job("job").Last.Token == token; isRunning != test.isRun || isLast != test.isRun {
			t.Errorf("%s: the reader was running = %t and is the last run = %t", test.about, isRunning, isLast)
		}
	}
}

// A standby that closes its session may not have received its grant.
func TestStandbyWithoutOutcomeKeepsFailure(t *testing.T) {
	fx := newFixture(t)
	s := fx.open()
	fx.runJob(s, "job", time.Hour, noon, locktypes.Failed)
	a := exclusiveOn("job")
	a.Request, a.MinHold, a.Options = fx.request(s), time.Hour, &locktable.Options{RetryFailed: true}
	fx.expect(fx.apply(&a).Reply.Code, locktable.Granted)
	fx.expect(fx.apply(&locktable.Close{Session: s}).Reply.Code, locktable.OK)
	if got := fx.job("job").Outcome; got != locktypes.Failed {
		t.Errorf("got the outcome %v, want the earlier failure", got)
	}
}

func TestDeclaredJobsHaveTheirOwnLimit(t *testing.T) {
	fx := newFixtureAtVersion(t, locktable.VersionJobs)
	s, names := fx.open(), numberedNames("job/", 0, locktable.MaxJobs)
	for _, name := range names {
		fx.runJob(s, name, time.Hour, noon, locktypes.Succeeded)
	}
	fx.reload()
	for _, want := range []time.Duration{0, time.Hour} {
		fx.runJob(s, "new", time.Hour, noon, locktypes.Failed)
		if got := fx.job("new"); got.Outcome != locktypes.Failed || got.Interval != want {
			t.Errorf("got %+v, want a failed job with the interval %v", got, want)
		}
		fx.apply(&locktable.ForgetJob{Name: names[0]})
	}
}
