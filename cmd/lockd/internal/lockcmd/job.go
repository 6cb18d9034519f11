package lockcmd

import (
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// needsCommand is the format of the error for a job's flag without a command.
const needsCommand = "%s requires a COMMAND, whose exit code shows whether the job has succeeded"

// jobFlags returns the flags for a scheduled job that several hosts start.
func jobFlags() []cli.Flag {
	return append(scheduleFlags(),
		&cli.DurationFlag{
			Name: "at-least",
			Usage: "Keep the lock for at least `DURATION` after acquiring it, as a rate limit. With a COMMAND and " +
				"--try or --retry-failed, skip further runs for that long instead. For a scheduled job, use --every",
		},
		&cli.BoolFlag{
			Name: "retry-failed",
			Usage: "With --at-least, stand by while another host runs the job: run the command if that host " +
				"fails or dies, and exit with the code of -E if it succeeds",
		},
		expectEveryFlag(),
	)
}

func expectEveryFlag() cli.Flag {
	return &cli.DurationFlag{
		Name:  "expect-every",
		Usage: "Monitor the lock as a job without a schedule that should succeed once per `DURATION`",
	}
}

// validateJobFlags rejects invalid uses of --retry-failed and --expect-every.
func (c *runner) validateJobFlags(req *lockRequest) error {
	const maxInterval = 366 * 24 * time.Hour
	f := c.Flags
	switch interval := f.Duration("expect-every"); {
	case !f.IsSet("expect-every"):
	case interval < time.Second || interval > maxInterval:
		return c.UsageErrorf("invalid --expect-every %s: must be between 1s and 8784h (366 days)",
			textvalue.FormatDuration(interval))
	case len(req.argv) == 0 && !c.IsOneOf("lease"):
		return c.UsageErrorf(needsCommand, "--expect-every")
	}
	switch {
	case !req.retryFailed:
	case req.minHold == 0:
		return c.UsageErrorf("--retry-failed requires --at-least, the time for which a success prevents further runs")
	case len(req.argv) == 0:
		return c.UsageErrorf(needsCommand, "--retry-failed")
	case len(req.names) > 1 || !c.isExclusive():
		return c.UsageErrorf("--retry-failed requires one exclusive lock; remove --shared, --slots or --all")
	}
	return nil
}

func (c *runner) isExclusive() bool { return !c.Flags.Bool("shared") && !c.Flags.IsSet("slots") }

// warnAboutRepeat prints a warning, at most once, if req would wait out the minimum hold time of
// another run. The option also serves as a rate limit, so this is not an error.
func (c *runner) warnAboutRepeat(req *lockRequest) {
	givesUp := req.wait.hasLimit() && req.wait.maxWait < req.minHold
	if req.minHold == 0 || req.retryFailed || givesUp || !c.isExclusive() || c.warnedAboutRepeat {
		return
	}
	c.warnedAboutRepeat = true
	c.Infof("warning: --at-least alone only delays a second run of the job; " +
		"to skip it instead, use --every SCHEDULE")
}

// warnAboutSkippedRuns prints a warning if the minimum hold time of a run covers the next one.
func (c *runner) warnAboutSkippedRuns(req *lockRequest) {
	if interval := c.Flags.Duration("expect-every"); interval > 0 && req.minHold >= interval {
		c.Infof("warning: --at-least is not less than --expect-every, so it can suppress the next run; " +
			"replace both with --every SCHEDULE")
	}
}

// runOptions returns the client options that select the period of a run. It returns nil if req is
// not a run.
func (c *runner) runOptions(req *lockRequest) []client.Option {
	startedAt := client.StartedAt(c.invokedAt)
	if req.period.isSet() {
		options := []client.Option{startedAt, client.Every(req.period.schedule)}
		if c.Flags.IsSet("attempts") {
			options = append(options, client.Attempts(c.Flags.Int("attempts")))
		}
		return options
	}
	hasOutcome := len(req.argv) > 0
	skipsRepeats := req.minHold > 0 && (req.wait.tryOnly || req.retryFailed)
	if hasOutcome && skipsRepeats && len(req.names) == 1 && c.isExclusive() {
		return []client.Option{startedAt}
	}
	return nil
}
