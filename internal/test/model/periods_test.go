package model_test

import (
	"maps"
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/test/model"
)

// periodLengths range from periods that fill a ledger within one history to those in which the retry
// delay doubles.
var periodLengths = []time.Duration{10 * time.Second, 2 * time.Second, time.Minute, 10 * time.Minute, 24 * time.Hour}

// nodeTime returns the wall-clock time of a node in Unix milliseconds. It is rarely far off.
func (h *history) nodeTime(t *rapid.T) uint64 {
	now := 1000*24*time.Hour + h.clock + h.outages
	if randomInt(t, "wrong node clock", 16) == 15 {
		now += time.Duration(randomInt(t, "node skew", 9)-4) * h.periodLength / 2
	}
	return uint64(now.Milliseconds())
}

// advancePeriod sometimes lets a part of a period pass, or several periods during an outage.
func (h *history) advancePeriod(t *rapid.T) {
	switch randomInt(t, "advance period", 16) {
	case 13:
		h.clock += h.periodLength / pick(t, "part", []time.Duration{10, 10, 2, 1})
	case 14:
		h.clock += min(h.periodLength/10, 10*time.Second)
	case 15:
		h.outages += time.Duration(1+randomInt(t, "outage", 2)) * h.periodLength
	}
}

// addPeriodOptions sometimes adds options of cluster version 9, and reports whether they include a
// schedule. It rarely does so below that version, where the request must be rejected.
func (h *history) addPeriodOptions(t *rapid.T, a *locktable.Acquire, o *locktable.Options) bool {
	if h.model.Version() < locktable.VersionPeriods && randomInt(t, "period before upgrade", 40) < 39 {
		return false
	}
	startedAt := o.UnixMilli
	if randomInt(t, "started at", 3) > 0 {
		skew := pick(t, "host skew", []int64{0, 0, 0, 0, 0, 0, 1, -1, 5, -5, 10, -10, -20, -150})
		startedAt = uint64(int64(startedAt) + skew*h.periodLength.Milliseconds()/10)
		o.StartedAt = startedAt
	}
	if len(a.Names) != 1 || a.Mode != locktable.Exclusive || a.Reentrant || randomInt(t, "schedule", 2) == 0 {
		return false
	}
	length := h.periodLength
	if randomInt(t, "other schedule", 16) == 15 {
		length = pick(t, "other period", periodLengths)
	}
	setSchedule(o, length, startedAt)
	a.MinHold, o.Attempts = 0, pick(t, "attempts", []uint32{0, 0, 0, 1, 2})
	switch randomInt(t, "report", 12) {
	case 9:
		a.Wait, o.NotStarted, o.Result.Outcome = 0, true, locktypes.Failed
	case 10, 11:
		a.Wait, o.StartedAt, o.Completed = 0, startedAt, h.randomToken(t)
	}
	return true
}

func setSchedule(o *locktable.Options, length time.Duration, startedAt uint64) {
	ms := uint64(length.Milliseconds())
	o.Every = length.String()
	o.Period = locktable.Period{Start: startedAt / ms * ms, End: (startedAt/ms + 1) * ms}
}

// fillLedger reports successes for more periods than a ledger keeps, in random order.
func (h *history) fillLedger(t *rapid.T) {
	for range 14 {
		age := time.Duration(randomInt(t, "age", 30)) * h.periodLength
		o := &locktable.Options{UnixMilli: h.nodeTime(t), Completed: 1}
		o.StartedAt = o.UnixMilli - uint64(age.Milliseconds())
		setSchedule(o, h.periodLength, o.StartedAt)
		h.apply(t, &locktable.Acquire{
			Options: o, Request: h.request(t),
			Names: []string{"a"}, Mode: locktable.Exclusive,
		})
	}
}

// startOldRun starts a run and a standby as the clients of release 0.5.0 do. Random commands rarely
// have such a run in progress when the cluster is upgraded, or the job gets its schedule.
func (h *history) startOldRun(t *rapid.T) {
	h.outages += h.periodLength - pick(t, "lead", []time.Duration{0, time.Millisecond, h.periodLength / 2})
	retriesFailed, interval := rapid.Bool().Draw(t, "retry failed"), pick(t, "interval", []time.Duration{0, time.Hour})
	for owner := range uint64(2) {
		a := &locktable.Acquire{
			Request: h.request(t), Names: []string{"a"}, Mode: locktable.Exclusive, Owner: 5 + owner,
			MinHold: h.periodLength / 2,
		}
		a.Options = &locktable.Options{RetryFailed: retriesFailed, ExpectEvery: interval, UnixMilli: h.nodeTime(t)}
		if retriesFailed {
			a.Wait = locktable.Forever
		}
		h.apply(t, a)
	}
	if rapid.Bool().Draw(t, "upgrade") {
		h.apply(t, &locktable.Upgrade{Term: h.term, Version: locktable.VersionPeriods})
	}
}

func (h *history) compareJobs(t *rapid.T, desc entry) {
	var jobs []model.Job
	for j := range h.table.JobTable() {
		s := j.Schedule
		jobs = append(jobs, model.Job{
			Name: j.Name, Interval: j.Interval, Token: j.Last.Token, Outcome: j.Outcome,
			LastSuccess: uint64(max(j.LastSuccess.UnixMilli(), 0)), Schedule: s.Text, Since: s.Since, Missed: s.Missed,
		})
		if want := h.model.Successes(j.Name); s.Text != "" && !slices.Equal(s.Successes, want) {
			t.Fatalf("%v: got the successes %v of %s, want %v", desc, s.Successes, j.Name, want)
		}
	}
	if want := h.model.Jobs(); !slices.Equal(jobs, want) {
		t.Fatalf("%v: jobs differ (-model +table):\n%s", desc, diff(want, jobs))
	}
}

// checkOncePerPeriod checks, without the model, that the table starts no run in a period that it has
// listed as succeeded. That holds for as long as the job has a schedule.
func (h *history) checkOncePerPeriod(t *rapid.T, desc entry, previousToken uint64) {
	completed := map[string]map[locktable.Period]bool{}
	for j := range h.table.JobTable() {
		s, earlier := j.Schedule, h.completed[j.Name]
		if s.Text == "" {
			continue
		}
		_, isTakeover := desc.cmd.(*locktable.TakeLease)
		if j.Running.Token > previousToken && earlier[s.Running] && !isTakeover {
			t.Fatalf("%v: token %d of %s repeats the period %v", desc, j.Running.Token, j.Name, s.Running)
		}
		completed[j.Name] = map[locktable.Period]bool{}
		maps.Copy(completed[j.Name], earlier)
		for _, p := range s.Successes {
			completed[j.Name][p] = true
		}
	}
	h.completed = completed
}

// newRun returns the options of a request that the entry has executed, or their zero values.
func (s appliedEntry) newRun() locktable.Options {
	if a, ok := s.cmd.(*locktable.Acquire); ok && a.Options != nil && s.reply.Index == s.h.index {
		return *a.Options
	}
	return locktable.Options{}
}

func withWaitEnd(code locktable.Code) scenario {
	return withEffect(func(e locktable.Effect) bool { return e.Reply.Code == code })
}

var periodScenarios = map[string]scenario{
	"standby gives up after a failure":   withWaitEnd(locktable.RunFailed),
	"standby gives up behind other work": withWaitEnd(locktable.RunBlocked),
	"standby gives up behind a run":      withWaitEnd(locktable.RunUnfinished),
	"run waits for the retry delay": func(s appliedEntry) bool {
		a, ok := s.cmd.(*locktable.Acquire)
		isQueued := s.newRun().Every != "" && s.reply.Code == locktable.Queued && s.reply.Deadline == 0
		return ok && isQueued && s.h.before[a.Names[0]].Name == ""
	},
	"lease is a run": func(s appliedEntry) bool {
		return s.newRun().Every != "" && s.reply.Code == locktable.Granted && s.reply.Deadline != 0
	},
	"late report ends a wait": func(s appliedEntry) bool {
		return s.newRun().Completed != 0 && withWaitEnd(locktable.Skipped)(s)
	},
	"late report of a dropped period": func(s appliedEntry) bool {
		return s.newRun().Completed != 0 && s.reply.Code == locktable.PeriodOver
	},
	"period is missed": func(s appliedEntry) bool {
		return slices.ContainsFunc(s.h.model.Jobs(), func(j model.Job) bool { return j.Missed != 0 })
	},
	"upgrade under a standby": func(s appliedEntry) bool {
		c, ok := s.cmd.(*locktable.Upgrade)
		isStandby := func(w locktable.Waiter) bool { return w.Standby }
		return ok && c.Version == locktable.VersionPeriods && slices.ContainsFunc(s.h.before["a"].Waiters, isStandby)
	},
}
