package lockcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// heldError reports that a lock was not acquired because it is held.
type heldError string

func (e heldError) Error() string { return string(e) }

// checkStillHeld corrects a heldError, which claims that another client holds the lock. If none of
// the requested locks is held now, checkStillHeld returns the actual obstacle for --try, and
// diagnose.NoLongerHeld for a request that timed out. It returns any other error unchanged.
func checkStillHeld(ctx context.Context, cl *client.Client, req *lockRequest, err error) error {
	if _, held := errors.AsType[heldError](err); !held {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, diagnose.StatusTimeout)
	defer cancel()
	if req.maxWait <= 0 {
		return cmp.Or(findObstacle(ctx, cl, req), err)
	}
	for _, name := range req.names {
		if info, getErr := cl.Get(ctx, name); getErr != nil && !errors.Is(getErr, client.ErrNotFound) || info.Held > 0 {
			return err
		}
	}
	return &exit.Error{
		Code: req.conflictExitCode,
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
		if err != nil || e.Obstacle == client.ObstacleHeld || e.Obstacle == client.ObstacleUnknown {
			return nil //nolint:nilerr // the caller reports its original error
		}
		if obstacle == nil && e.Obstacle != client.ObstacleNone {
			obstacle = &exit.Error{
				Code: req.conflictExitCode,
				Err:  fmt.Errorf("%s not acquired: %s", apitypes.QuoteList(req.names), apitypes.ExplainObstacle(e, "")),
				Hint: "for details, run: lockd why " + textvalue.ShellQuote(name),
			}
		}
	}
	return obstacle
}
