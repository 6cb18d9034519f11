package locktable_test

import (
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// runCommand returns a request for one of two jobs, or a command that ends its hold or forgets it.
func (gen *commandGen) runCommand() locktable.Command {
	name := []string{"n0", "n1"}[gen.intN(2)]
	v, _ := gen.table().Lock(name, 1)
	switch k := gen.intN(40); {
	case k == 0:
		return &locktable.ForgetJob{Name: name}
	case k < 20 || len(v.Holders) == 0:
		return &locktable.Acquire{
			Request: gen.request(), Names: []string{name}, Mode: locktable.Exclusive, Owner: gen.rng.Uint64(),
			Wait: time.Duration(gen.intN(3)) * 10 * time.Second, MinHold: time.Duration(gen.intN(2)) * 5 * time.Second,
		}
	case v.Holders[0].Session.Index == 0:
		return &locktable.ReleaseLease{Name: name, ID: v.Holders[0].Lease, Token: v.Holders[0].Token}
	}
	return &locktable.Release{Request: gen.requestFor(v.Holders[0].Session), Name: name, Token: v.Holders[0].Token}
}

// setPeriodOptions dates most commands that have options by a common wall clock. From cluster version 9
// on, it adds a schedule or a start time to some requests.
func (gen *commandGen) setPeriodOptions(cmd locktable.Command) {
	now := uint64(noon.Add(gen.clock).UnixMilli())
	if r, ok := cmd.(*locktable.Release); ok && r.Options != nil && r.Options.UnixMilli != 0 && gen.intN(8) > 0 {
		r.Options.UnixMilli = now
	}
	a, ok := cmd.(*locktable.Acquire)
	if !ok || a.Options == nil || gen.intN(8) == 0 {
		return
	}
	o := a.Options
	o.UnixMilli = now
	if gen.table().Version() < locktable.VersionPeriods || gen.intN(4) == 0 {
		return
	}
	o.StartedAt = now + 2000 - gen.rng.Uint64N(6000)
	if len(a.Names) > 1 || a.Mode != locktable.Exclusive || gen.intN(3) == 0 {
		return
	}
	length := []uint64{1000, 20_000, 20_000}[gen.intN(3)]
	start := o.StartedAt / length * length
	a.MinHold, a.Reentrant, o.RetryFailed, o.ExpectEvery = 0, false, false, 0
	o.Every = (time.Duration(length) * time.Millisecond).String()
	o.Period, o.Attempts = locktable.Period{Start: start, End: start + length}, gen.rng.Uint32N(3)
	switch gen.intN(10) {
	case 0:
		a.Wait, o.Completed = 0, gen.token()
	case 1:
		a.Wait, o.NotStarted, o.Result.Outcome = 0, true, locktypes.Failed
	}
}
