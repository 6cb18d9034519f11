package lockcmd

import (
	"context"
	"errors"
	"fmt"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// noFreeItem is the obstacle of a request with --any.
const noFreeItem = "the pool has no free item"

func anyFlag() cli.Flag {
	return &cli.BoolFlag{Name: "any", Usage: "Acquire any free item of the pool NAME, as the lock NAME/ITEM"}
}

// validateAnyFlag rejects the flags that a request for a pool cannot honor.
func (c *runner) validateAnyFlag(req *lockRequest) error {
	if !req.anyItem {
		return nil
	}
	for _, conflict := range []struct {
		flags  []string
		reason string
	}{
		{[]string{"shared", "slots", "take", "all"}, "a pool grants one item, to one holder"},
		{[]string{"every", "attempts", "expect-every", "at-least", "retry-failed"}, "each run can get another item"},
		{[]string{"for"}, "only a COMMAND receives LOCKD_ITEM"},
	} {
		for _, name := range conflict.flags {
			if c.Flags.IsSet(name) {
				return c.UsageErrorf("--any and --%s are mutually exclusive: %s", name, conflict.reason)
			}
		}
	}
	if len(req.names) > 1 {
		return c.UnexpectedArg(req.names[1], ": --any takes one pool, and a command follows --")
	}
	return nil
}

// noFreeItemError returns the error for a request with --any that has given up.
func noFreeItemError(req *lockRequest) error {
	reason := noFreeItem
	if req.wait.maxWait > 0 {
		reason = fmt.Sprintf("timed out after %v, %s", req.wait.maxWait, reason)
	}
	return &exit.Error{
		Code: req.wait.conflictExitCode, Err: fmt.Errorf("%q not acquired: %s", req.names[0], reason),
		Hint: "list the holders with: lockd pool show " + textvalue.ShellQuote(req.names[0]),
	}
}

// explainWrongKind replaces the error of an ordinary request that names a pool. It returns any other
// error unchanged.
func explainWrongKind(ctx context.Context, cl *client.Client, req *lockRequest, err error) error {
	if !errors.Is(err, client.ErrWrongKind) {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, diagnose.StatusTimeout)
	defer cancel()
	for _, name := range req.names {
		if info, _ := cl.Get(ctx, name, client.Limit(1)); info.Pool != nil { // after a failed read, err still applies
			hint := "to acquire a free item, add --any; to acquire a specific one, use the name " +
				textvalue.ShellQuote(name+"/ITEM")
			if req.isElection {
				hint = "to run a command for each item, use lockd shards"
			}
			return &exit.Error{Code: exit.Failure, Err: fmt.Errorf("%q is a pool, not a lock", name), Hint: hint}
		}
	}
	return err
}
