package httpapi

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/security/impersonate"
)

// This file handles the leases that are runs of a job with a schedule.

// codeSkipped is the problem code for a run whose period has already succeeded.
const codeSkipped = "skipped"

// startTime is the parameter "started_at". It is a Unix time in milliseconds, or 0 if the parameter
// is absent.
type startTime int64

// UnmarshalText implements encoding.TextUnmarshaler. It accepts RFC 3339 and Unix seconds.
func (s *startTime) UnmarshalText(text []byte) error {
	millis, err := strconv.ParseFloat(string(text), 64)
	millis *= 1000
	if err != nil {
		parsed, _ := time.Parse(time.RFC3339, string(text)) // the zero time is out of range
		millis = float64(parsed.UnixMilli())
	}
	if millis >= 1 && millis <= locktypes.MaxUnixMilli {
		*s = startTime(millis)
		return nil
	}
	return fmt.Errorf("%.40q is neither an RFC 3339 time nor a Unix time in seconds", text)
}

// validateRun checks the parameters of a run. The node checks the syntax of the schedule.
func (params *acquireParams) validateRun() error {
	switch {
	case params.Every == nil && (params.Attempts != nil || params.StartedAt != 0):
		return invalidRequest("attempts and started_at require every")
	case params.Every == nil:
	case *params.Every == "":
		return invalidRequest(`every is empty; give a schedule such as "0 3 * * * Europe/Berlin"`)
	case params.Shared || params.Slots != 0 || len(params.Names) > 1:
		return invalidRequest("every requires one exclusive lock, so it excludes shared, slots and several names")
	case params.Interval != nil:
		return invalidRequest("every and expect_every are mutually exclusive; every also monitors the job")
	case params.Attempts != nil && (*params.Attempts < 1 || *params.Attempts > locktypes.MaxAttempts):
		return invalidRequest("attempts %d is not between 1 and %d", *params.Attempts, locktypes.MaxAttempts)
	}
	return nil
}

// runOptions returns the client options of a run. They select the same period in every attempt of a
// request that has arrived at the given time.
func (params *acquireParams) runOptions(arrivedAt time.Time) []client.Option {
	if params.Every == nil {
		return nil
	}
	startedAt := arrivedAt
	if params.StartedAt != 0 {
		startedAt = time.UnixMilli(int64(params.StartedAt))
	}
	opts := []client.Option{client.Every(*params.Every), client.StartedAt(startedAt)}
	if params.Attempts != nil {
		opts = append(opts, client.Attempts(*params.Attempts))
	}
	return opts
}

// runProblem returns the response for a run that was skipped or missed, and nil for other errors.
func runProblem(err error) *problem {
	e, ok := errors.AsType[*client.Error](err)
	if !ok || !wire.Code(e.Code).EndsStandby() {
		return nil
	}
	p := toProblem(err)
	p.Code = strings.ReplaceAll(wire.Code(e.Code).String(), " ", "-")
	switch {
	case p.Code == codeSkipped:
		p.ExitCode, p.Hint = 0, ""
	case wire.Code(e.Code) == wire.JobTableFull:
		p.Hint = "remove retired jobs with POST " + Prefix + "jobs:forget"
	default:
		p.Hint = "check the job with GET " + Prefix + "jobs?name=NAME"
	}
	return p
}

// reportSuccess releases a lease whose work has succeeded. For the run of a job with a schedule, it
// returns nil only if the cluster has recorded the success, in this request or in an earlier one.
func (req *request) reportSuccess(ctx context.Context, l *client.Lease, after time.Duration) error {
	isDoubtful := false
	releaseErr := l.ReleaseAfter(impersonate.WithDoubt(ctx, &isDoubtful), after)
	if !isDoubtful && !errors.Is(releaseErr, client.ErrNotHeld) {
		return releaseErr
	}
	table, err := req.client.Job(ctx, l.Ref().Name)
	if err != nil {
		return err
	}
	if len(table.Jobs) == 0 || table.Jobs[0].Schedule == "" {
		return releaseErr
	}
	last := table.Jobs[0].Last
	if last != nil && last.Token == l.Token() && last.Result.Outcome == client.OutcomeSucceeded {
		return nil
	}
	p := toProblem(client.ErrNotHeld)
	p.Detail = "the lease has ended, and the job's last run is not a success of this lease, so the job may run again"
	p.Hint = "renew the lease while the job runs, or use a longer ttl"
	return p
}
