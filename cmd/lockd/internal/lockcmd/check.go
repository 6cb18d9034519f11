package lockcmd

import (
	"context"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
)

const (
	// minCheckInterval leaves a check the time to start a shell.
	minCheckInterval = 100 * time.Millisecond
	// Limits of the pause before a candidate campaigns again after a failed check.
	minCheckBackoff = time.Second
	maxCheckBackoff = time.Minute
	// recoveryTime is how long a leader must pass its check for earlier failures to be forgotten.
	recoveryTime = time.Minute
)

// checkFlags returns the flags for the health check of a leader.
func checkFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{
			Name: "check",
			Usage: "Check the leader's health with the command `STRING`, and resign after 3 failures in a row. " +
				"Shell syntax other than quotes requires /bin/sh",
		},
		&cli.DurationFlag{
			Name: "check-interval", Value: 10 * time.Second,
			Usage: "Run --check every `DURATION`; a check that takes longer is killed and counts as a failure",
		},
		&cli.DurationFlag{
			Name: "check-startup", Value: time.Minute,
			Usage: "Ignore failed checks for `DURATION` after starting the command, or until a check passes",
		},
	}
}

// parseCheckFlags sets c.checkArgv, and rejects a check that would stop every leader.
func (c *runner) parseCheckFlags(ctx context.Context, req *lockRequest) (err error) {
	f := c.Flags
	switch interval, startup := f.Duration("check-interval"), f.Duration("check-startup"); {
	case !f.IsSet("check"):
		if f.IsSet("check-interval") || f.IsSet("check-startup") {
			return c.UsageErrorf("--check-interval and --check-startup require --check")
		}
	case strings.TrimSpace(f.String("check")) == "":
		return c.UsageErrorf("invalid --check: the command is empty")
	case len(req.argv) == 0:
		return c.UsageErrorf("--check requires a COMMAND to supervise")
	case interval < minCheckInterval:
		return c.UsageErrorf("invalid --check-interval %v: must be at least %v", interval, minCheckInterval)
	case startup < 0:
		return c.UsageErrorf("invalid --check-startup %v: must not be negative", startup)
	default:
		if c.checkArgv, err = supervise.CheckCommand(ctx, f.String("check")); err != nil {
			return c.UsageErrorf("invalid --check: %v", err)
		}
	}
	return nil
}

// newCheck returns the check for a command with the environment env, or nil without --check.
func (c *runner) newCheck(env []string) *supervise.Check {
	if c.checkArgv == nil {
		return nil
	}
	return &supervise.Check{
		Interval: c.Flags.Duration("check-interval"), Startup: c.Flags.Duration("check-startup"),
		Probe: func(ctx context.Context) (string, error) { return supervise.Probe(ctx, c.checkArgv, env) },
	}
}

// A checkPenalty keeps a candidate whose check has failed from displacing healthy ones.
type checkPenalty struct {
	backoff time.Duration // the last pause; 0 if the candidate has not failed or has recovered
}

// endTerm returns the pause before the next campaign. check is nil if the term had none.
func (p *checkPenalty) endTerm(check *supervise.Check) time.Duration {
	if check == nil {
		return 0
	}
	if check.HealthyFor >= recoveryTime {
		p.backoff = 0
	}
	if !check.Failed {
		return 0
	}
	p.backoff = min(max(2*p.backoff, minCheckBackoff), maxCheckBackoff)
	return p.backoff
}

// isActive reports whether the candidate has failed its check, and has not recovered since.
func (p *checkPenalty) isActive() bool { return p.backoff > 0 }
