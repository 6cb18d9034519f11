package acceptance

import (
	"cmp"
	"slices"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/locktable"
)

// loggedJob is the history of a lock as a job.
type loggedJob struct {
	hasRuns       bool // A request has had the options of a job.
	hasSucceeded  bool // An exclusive hold has succeeded, or may have been the only attempt of its period.
	hasLateReport bool
	wasForgotten  bool // The lock may be missing from the job table.
	// completed lists the periods of the schedule that have succeeded since the job was last forgotten.
	completed []locktable.Period
}

// loggedRun describes a request in the log as a run of a job.
type loggedRun struct {
	locktable.Period // Zero if the request is not certainly a run with a period.

	name        string
	hasSchedule bool
	// mayHavePeriod is also true for a minimum hold that only the state of the job makes a run.
	mayHavePeriod bool
	isDone        bool // A run of the same period has succeeded since the request was queued.
}

func (r *loggedRun) hasPeriod() bool { return r.End != 0 }

func (o *oracle) job(name string) *loggedJob {
	o.jobs[name] = cmp.Or(o.jobs[name], &loggedJob{})
	return o.jobs[name]
}

// recordRun records a new request that may be a run, or the late report of one.
func (o *oracle) recordRun(c *locktable.Acquire, reply locktable.Reply) {
	options := c.Options
	if options == nil {
		return
	}
	j := o.job(c.Names[0])
	j.hasRuns = j.hasRuns || options.Every != "" || options.StartedAt != 0 || options.ExpectEvery != 0
	o.recordSchedule(c)
	if !j.hasRuns || len(c.Names) > 1 || c.Mode != client.ModeExclusive || options.NotStarted {
		return
	}
	r := &loggedRun{Period: options.Period, name: c.Names[0], hasSchedule: options.Every != ""}
	isTry := c.MinHold > 0 && c.Wait == 0
	if options.RetryFailed || (isTry && options.StartedAt != 0) {
		r.Start = options.StartedAt
		r.End = r.Start + max(uint64(c.MinHold.Milliseconds()), 1)
	}
	r.mayHavePeriod = r.hasPeriod() || isTry
	j.hasSucceeded = j.hasSucceeded || isTry
	if options.Completed == 0 {
		o.runs[requestID{c.Session, c.Seq}] = r
	} else if reply.Code == locktable.Skipped {
		o.w.count("late report")
		j.hasLateReport = true
		o.recordSuccess(o.grants[options.Completed])
	}
}

// recordSchedule notes that the first request with a schedule makes the current holder a run.
func (o *oracle) recordSchedule(c *locktable.Acquire) {
	if c.Options.Every == "" {
		return
	}
	view, _ := o.table.Lock(c.Names[0], 1)
	for _, h := range view.Holders {
		if g := o.grants[h.Token]; g != nil && len(o.job(c.Names[0]).completed) == 0 {
			g.run.mayHavePeriod = true
		}
	}
}

// recordSuccess notes that the period of g needs no further run.
func (o *oracle) recordSuccess(g *grant) {
	g.isRecorded = true
	for _, name := range g.names {
		o.job(name).hasSucceeded = o.job(name).hasSucceeded || g.mode == client.ModeExclusive
	}
	if g.run.hasSchedule {
		o.job(g.run.name).completed = append(o.job(g.run.name).completed, g.run.Period)
	}
	if !g.run.hasPeriod() || o.w.scheduleOf(g.run.name) != "" {
		return // The reference model covers a run without a schedule of a job that has one.
	}
	for _, r := range o.runs {
		r.isDone = r.isDone || (r.name == g.run.name && r.hasPeriod() && r.Start < g.run.End)
	}
}

func (o *oracle) forgetJob(name string) {
	o.job(name).wasForgotten, o.job(name).completed = true, nil
	for _, r := range o.runs {
		r.isDone = r.isDone && r.name != name
	}
}

// checkRun checks that a run is skipped only after a success, and never granted after the success of
// its period.
func (o *oracle) checkRun(id requestID, reply locktable.Reply, kind string) {
	r := o.runs[id]
	if r == nil || reply.Code == locktable.Queued {
		return
	}
	delete(o.runs, id)
	j := o.job(r.name)
	isDone := r.isDone || (r.hasSchedule && slices.Contains(j.completed, r.Period))
	isSkipped, isGranted := reply.Code == locktable.Skipped, reply.Code == locktable.Granted
	if (isSkipped && (!j.hasSucceeded || !r.mayHavePeriod)) || (isGranted && isDone) {
		o.w.fail("once per period", r.name, "the %s %+v ended as %v", kind, r, reply.Code)
	}
	if isGranted {
		o.grants[reply.Token].run = *r
	}
	o.w.countIf(r.hasSchedule, "scheduled "+kind+" "+reply.Code.String())
	o.w.countIf(!r.hasSchedule && r.hasPeriod(), kind+" "+reply.Code.String())
}
