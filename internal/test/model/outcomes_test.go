package model_test

import (
	"cmp"
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/test/model"
	"github.com/lockd/lockd/session"
)

// maybeSetOptions adds options to most of the commands that accept some, and to a few others. It
// rarely does so below cluster version 7, where the command must be rejected.
func (h *history) maybeSetOptions(t *rapid.T, cmd locktable.Command) {
	if h.model.Version() < locktable.VersionOptions && randomInt(t, "options before upgrade", 30) != 1 {
		return
	}
	o := &locktable.Options{}
	if randomInt(t, "misplaced option", 40) == 39 {
		*o = pick(t, "option", []locktable.Options{
			{},
			{Lost: true},
			{Jobs: 1},
			{Unused: true},
			{RetryFailed: true},
			{NotStarted: true, Result: locktable.Result{Outcome: locktypes.Failed}},
			{ExpectEvery: time.Hour},
			{UnixMilli: 1},
			{StartedAt: 1},
			{Attempts: 1},
			{Completed: 1},
			{Every: "1s"},
			{Period: locktable.Period{Start: 1000, End: 2000}},
			{Every: "1s", Period: locktable.Period{Start: 1000, End: 2000}, UnixMilli: 1000},
			{
				Every: "1s", Period: locktable.Period{Start: 1000, End: 2000},
				StartedAt: 1000, Completed: 1, UnixMilli: 1000,
			},
			{Liveness: []byte{1}},
			{HoldSpan: make([]byte, locktypes.TraceContextLen)},
			{Result: locktable.Result{Outcome: locktypes.Failed}},
			{Result: locktable.Result{HasExitCode: true}},
			{Result: locktable.Result{Message: "no outcome"}},
		})
		locktable.SetOptions(cmd, o)
		return
	}
	switch c := cmd.(type) {
	case *locktable.Acquire:
		o.Jobs = uint64(max(randomInt(t, "jobs", 40)-32, 0))
		if h.model.Version() >= locktable.VersionJobs {
			o.UnixMilli = h.nodeTime(t)
			h.addJobOptions(t, c, o)
		}
	case *locktable.UpdateKeys:
		if randomInt(t, "key of a job", 8) < 7 {
			return
		}
		o.Jobs = 1
	case *locktable.Release, *locktable.ReleaseLease:
		o.Lost, o.UnixMilli = randomInt(t, "lost", 6) == 5, h.nodeTime(t)
		_, isRelease := c.(*locktable.Release)
		o.Unused = isRelease && randomInt(t, "unused", 8) == 7
		o.Result.Outcome = locktypes.Outcome(randomInt(t, "outcome", 4))
		if h.usesRuns && randomInt(t, "success", 3) == 2 {
			o.Result.Outcome = locktypes.Succeeded
		}
		if o.Result.Outcome != locktypes.NoOutcome && randomInt(t, "details", 3) > 0 {
			o.Result.HasExitCode, o.Result.Message = true, "text"
			o.Result.ExitCode = pick(t, "exit code", []uint32{0, 1, 3, 1<<32 - 1})
		}
	case *locktable.Close:
		o.Lost = randomInt(t, "lost", 2) == 1
	case *locktable.Expire:
		for range c.Lives {
			o.Liveness = append(o.Liveness, byte(randomInt(t, "liveness", int(locktypes.Disconnected)+1)))
		}
	default:
		return
	}
	if randomInt(t, "options", 5) > 0 {
		locktable.SetOptions(cmd, o)
	}
}

// addJobOptions sometimes adds the options of jobs, and adapts the request to them.
func (h *history) addJobOptions(t *rapid.T, a *locktable.Acquire, o *locktable.Options) {
	if h.addPeriodOptions(t, a, o) {
		return
	}
	o.ExpectEvery = time.Duration(max(randomInt(t, "interval", 20)-17, 0)) * time.Hour
	switch n := randomInt(t, "job option", 20); {
	case a.LeaseTTL != 0:
	case n == 19:
		a.Wait, a.MinHold, o.NotStarted, o.Result.Outcome = 0, 0, true, locktypes.Failed
	case n%2 == 1 && len(a.Names) == 1 && a.Mode == locktable.Exclusive:
		a.MinHold, o.RetryFailed = cmp.Or(a.MinHold, h.periodLength), true
		if randomInt(t, "unstamped", 20) == 19 {
			o.UnixMilli = 0
		}
	}
}

// runCommand returns the next step of a run: an acquisition, or one of the ways to end a hold.
func (h *history) runCommand(t *rapid.T) locktable.Command {
	name := pick(t, "run name", []string{"a", "a", "a", "b"})
	last, ok := h.commands[len(h.commands)-1].(*locktable.Acquire)
	if ok && len(last.Names) > 0 && randomInt(t, "undo", 6) == 5 {
		return &locktable.Cancel{Request: h.requestFor(t, last.Session), Name: last.Names[0], Target: last.Seq}
	}
	if randomInt(t, "forget", 30) == 29 {
		return &locktable.ForgetJob{Name: name}
	}
	h.advancePeriod(t)
	holder, action := h.randomHolder(t, name), randomInt(t, "run action", 8)
	if h.model.Version() == locktable.VersionJobs && holder.Token != 0 && randomInt(t, "upgrade", 6) == 5 {
		return &locktable.Upgrade{Term: h.term, Version: locktable.VersionPeriods}
	}
	if h.model.Retained(holder.Token) && action < 6 {
		if action%2 == 0 {
			h.clock = max(h.clock, holder.Until)
		}
		action = 0
	}
	switch {
	case holder.Token == 0, action < 2:
		a := &locktable.Acquire{
			Request: h.request(t), Names: []string{name}, Mode: locktable.Exclusive, Owner: 10 + h.index,
			Wait:     pick(t, "run wait", []time.Duration{locktable.Forever, locktable.Forever, 0, time.Second}),
			Delay:    pick(t, "run delay", []time.Duration{0, 0, 0, 3 * time.Second}),
			Priority: pick(t, "run priority", []uint8{0, 0, 0, 0, 1}),
		}
		if randomInt(t, "run lease", 6) == 5 {
			a.LeaseID, a.LeaseTTL = h.randomLeaseID(t), h.randomLeaseTTL(t)
		}
		h.addMinHold(t, a)
		return a
	case action == 2:
		return h.breakHold(t, name, holder.Token)
	case holder.Lease != (session.ID{}):
		after := pick(t, "after", []time.Duration{0, time.Second})
		return &locktable.ReleaseLease{Name: name, ID: holder.Lease, Token: holder.Token, After: after}
	case action < 5:
		return &locktable.Nominate{Request: h.requestFor(t, holder.Session), Name: name, Token: holder.Token}
	}
	return &locktable.Release{Request: h.requestFor(t, holder.Session), Name: name, Token: holder.Token}
}

var outcomeScenarios = map[string]scenario{
	"grant of an idle lock reports an exit code": func(s appliedEntry) bool {
		a, ok := s.cmd.(*locktable.Acquire)
		return ok && s.reply.PreviousResult.HasExitCode && s.h.before[a.Names[0]].Name == ""
	},
	"grant after a retained hold reports an exit code": func(s appliedEntry) bool {
		a, ok := s.cmd.(*locktable.Acquire)
		isPrevious := func(h locktable.Holder) bool { return h.Token == s.reply.Previous.Token }
		return ok && s.reply.PreviousResult.HasExitCode &&
			slices.ContainsFunc(s.h.before[a.Names[0]].Holders, isPrevious)
	},
	"successor receives an exit code":  withPreviousExitCode(locktable.HandedOver),
	"exit code after a graceful break": withPreviousExitCode(locktable.Broken),
	"exit code after a lost hold":      withPreviousExitCode(locktable.Expired),
	"grant after a lost hold is undone": func(s appliedEntry) bool {
		_, ok := s.cmd.(*locktable.Cancel)
		return ok && s.reply.PreviousResult.Outcome == locktypes.Interrupted &&
			s.reply.Previous.How == locktable.Expired
	},
	"Close ends a session as expired": func(s appliedEntry) bool {
		_, ok := s.cmd.(*locktable.Close)
		return ok && len(s.effects) > 0 && s.effects[0].How == locktable.Expired
	},
	"failed job has an earlier success": func(s appliedEntry) bool {
		return slices.ContainsFunc(s.h.model.Jobs(), func(j model.Job) bool {
			return j.Outcome == locktypes.Failed && j.LastSuccess != 0
		})
	},
	"standby is skipped": withEffect(func(e locktable.Effect) bool { return e.Reply.Code == locktable.Skipped }),
	"request after a success is skipped": func(s appliedEntry) bool {
		a, ok := s.cmd.(*locktable.Acquire)
		return ok && a.MinHold > 0 && s.reply.Code == locktable.Skipped && s.reply.Index == s.h.index
	},
	"run does not start": func(s appliedEntry) bool {
		a, ok := s.cmd.(*locktable.Acquire)
		return ok && a.MinHold == 0 && s.reply.Code == locktable.Skipped && len(s.effects) > 1
	},
	"job is forgotten":             withReply[*locktable.ForgetJob](locktable.OK),
	"Release with invalid options": withReply[*locktable.Release](locktable.Invalid),
	"Close with invalid options":   withReply[*locktable.Close](locktable.Invalid),
	"Expire with invalid options":  withReply[*locktable.Expire](locktable.Invalid),
}

// withPreviousExitCode matches the grant to a waiter after a hold with the given end reason.
func withPreviousExitCode(reason locktable.EndReason) scenario {
	return withEffect(func(e locktable.Effect) bool {
		return e.Reply.Previous.How == reason && e.Reply.PreviousResult.HasExitCode
	})
}
