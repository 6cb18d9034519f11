package locktable_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// These tests share a job between hosts with a schedule and hosts that still run release 0.5.0.

// oldWrapper returns the request of a job wrapper of release 0.5.0, to which only the node adds an
// option.
func (fx *jobFixture) oldWrapper() locktable.Acquire {
	a := fx.atLeast(false)
	a.Options.StartedAt = 0
	return a
}

func TestFirstScheduleCountsTheRunInProgress(t *testing.T) {
	for outcome, want := range map[locktypes.Outcome]locktable.Code{
		locktypes.Succeeded: locktable.Skipped, locktypes.Failed: locktable.Granted,
	} {
		t.Run(outcome.String(), func(t *testing.T) {
			fx := newJobFixture(t)
			old, standby := fx.send(fx.oldWrapper(), locktable.Granted), fx.send(fx.daily(0), locktable.Queued)
			fx.pass(time.Minute)
			old.end(outcome)
			standby.expect(want)
		})
	}
}

func TestEarlyRunWithoutScheduleCountsForTheComingPeriod(t *testing.T) {
	for _, hasStandby := range []bool{true, false} {
		fx := newJobFixture(t)
		fx.send(fx.daily(0), locktable.Granted).end(locktypes.Succeeded)
		fx.pass(day - 5*time.Millisecond - fx.clock)
		old := fx.send(fx.oldWrapper(), locktable.Granted)
		if hasStandby {
			standby := fx.send(fx.daily(1), locktable.Queued)
			old.end(locktypes.Succeeded)
			standby.expect(locktable.Skipped)
		} else {
			old.end(locktypes.Succeeded)
			fx.send(fx.daily(1), locktable.Skipped)
		}
	}
}

func TestLateSuccessSkipsRunsWithoutSchedule(t *testing.T) {
	fx := newJobFixture(t)
	fx.pass(12 * time.Hour)
	run, standby := fx.send(fx.daily(0), locktable.Granted), fx.send(fx.atLeast(true), locktable.Queued)
	run.end(locktypes.Succeeded)
	standby.expect(locktable.Skipped)
	fx.send(fx.oldWrapper(), locktable.Skipped)
	fx.pass(12 * time.Hour)
	fx.send(fx.oldWrapper(), locktable.Granted)
}
