package lockcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// heldError reports that a lock was not acquired because it is held.
type heldError string

func (e heldError) Error() string { return string(e) }

// checkStillHeld corrects a heldError, which claims that another client holds the lock. If none of
// the requested locks is held now, checkStillHeld returns the actual obstacle for --try, and
// diagnose.NoLongerHeld for a request that timed out. It also describes a lock that is only
// retained. It returns any other error unchanged.
func checkStillHeld(ctx context.Context, cl *client.Client, req *lockRequest, err error) error {
	if _, held := errors.AsType[heldError](err); !held {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, diagnose.StatusTimeout)
	defer cancel()
	if req.wait.maxWait <= 0 {
		return cmp.Or(findObstacle(ctx, cl, req), err)
	}
	for _, name := range req.names {
		info, getErr := cl.Get(ctx, name, client.Limit(1))
		if apitypes.IsOnlyRetained(info) {
			return retainedError(req, info)
		}
		if (getErr != nil && !errors.Is(getErr, client.ErrNotFound)) || info.Held > 0 {
			return err
		}
	}
	return &exit.Error{
		Code: req.wait.conflictExitCode,
		Err:  fmt.Errorf(diagnose.NoLongerHeld.Format, apitypes.QuoteList(req.names)),
		Hint: diagnose.NoLongerHeld.Remedy,
	}
}

// findObstacle returns an error that describes why req is blocked although no holder conflicts with
// it, for example by a queued request or a lock-delay. It returns nil if a holder conflicts, or if
// the reason is unknown.
func findObstacle(ctx context.Context, cl *client.Client, req *lockRequest) error {
	var obstacle error
	for _, name := range req.names {
		e, err := cl.Explain(ctx, name, req.options...)
		if e.Obstacle == client.ObstacleHeld && apitypes.IsOnlyRetained(e.Lock) {
			return retainedError(req, e.Lock)
		}
		if err != nil || e.Obstacle == client.ObstacleHeld {
			return nil //nolint:nilerr // the caller reports its original error
		}
		if obstacle == nil && e.Obstacle != client.ObstacleNone {
			obstacle = &exit.Error{
				Code: req.wait.conflictExitCode,
				Err:  fmt.Errorf("%s not acquired: %s", apitypes.QuoteList(req.names), apitypes.ExplainObstacle(e, "")),
				Hint: "for details, run: lockd why " + textvalue.ShellQuote(name),
			}
		}
	}
	return obstacle
}

// describeRetained describes a lock whose only holder has stopped.
func describeRetained(info client.LockInfo) string {
	h := info.Holders[0]
	return fmt.Sprintf("the last run of %q has %s", info.Name, apitypes.DescribeRetained(h.Retained, h.Result, h.Left))
}

// retainedError returns the error for a request that is blocked by a holder that has stopped.
func retainedError(req *lockRequest, info client.LockInfo) error {
	reason, name := describeRetained(info), textvalue.ShellQuote(info.Name)
	if req.wait.maxWait > 0 {
		reason = fmt.Sprintf("timed out after %v, %s", req.wait.maxWait, reason)
	}
	hint := "for details, run: lockd why " + name
	if h := info.Holders[0]; h.Result.Outcome.Unfinished() {
		// The token keeps a later use of this command from stopping a new run.
		hint = fmt.Sprintf("to allow another run now: lockd break %s --token %d\n"+
			"to retry a scheduled job after every failure, use --every instead of --at-least", name, h.Token)
	}
	return &exit.Error{
		Code: req.wait.conflictExitCode, Hint: hint,
		Err: fmt.Errorf("%s not acquired: %s", apitypes.QuoteList(req.names), reason),
	}
}
