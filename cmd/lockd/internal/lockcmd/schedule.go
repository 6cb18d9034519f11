package lockcmd

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/schedule"
)

const (
	// zoneVariable is the variable with which a crontab sets the time zone of its lines.
	zoneVariable = "CRON_TZ"
	// maxExitMargin limits the time before the end of a period at which the cluster ends a
	// standby's wait. A scheduler may skip or delay the next start while this process is still
	// running.
	maxExitMargin = 2 * time.Second
)

// A period is the period of --every in which a run must succeed. It is zero without that flag.
type period struct {
	schedule string    // the value of --every with its time zone
	giveUpAt time.Time // shortly before the end of the period
}

func (p period) isSet() bool { return p.schedule != "" }

// remaining returns the time until giveUpAt. It is negative if there is no period.
func (p period) remaining() time.Duration { return time.Until(p.giveUpAt) }

// shorten limits d, so that it ends before the period, if there is one.
func (p period) shorten(d time.Duration) time.Duration {
	if !p.isSet() {
		return d
	}
	return min(d, p.remaining())
}

// scheduleFlags returns the flags for a job that should succeed once in each period.
func scheduleFlags() []cli.Flag {
	return []cli.Flag{
		&cli.StringFlag{
			Name: "every",
			Usage: "Succeed once in each period of `SCHEDULE`, on any host: a cron expression and its time zone " +
				"in quotes, or a duration of up to 1h. If $" + zoneVariable +
				" is set, it is the default zone and the only valid one",
		},
		&cli.IntFlag{
			Name:        "attempts",
			Usage:       "With --every, start at most `N` runs in each period, on all hosts together",
			DefaultText: "no limit",
		},
	}
}

// scheduleConflicts lists the flags that --every excludes, with the reasons.
var scheduleConflicts = []struct{ flag, reason string }{
	{"for", "only the exit code of a COMMAND shows whether the job has succeeded"},
	{"retry-failed", "--every already retries a failed run"},
	{"at-least", "--every already skips a period that has succeeded"},
	{"expect-every", "--every already monitors the job"},
	{"shared", "a job needs its lock exclusively"},
	{"slots", "a job needs its lock exclusively"},
	{"all", "a job has one lock"},
}

// checkScheduleQuotes rejects a schedule that the shell has split into several arguments. It must
// precede the checks that would treat them as lock names.
func (c *runner) checkScheduleQuotes(req *lockRequest) error {
	if !c.Flags.IsSet("every") || len(req.names) < 2 || req.multiLock {
		return nil
	}
	_, _, err := parseSchedule(c.Flags.String("every"))
	if err == nil && len(req.argv) == 0 && !c.IsOneOf("lease") {
		return nil // the arguments are more likely a command without "--"
	}
	return c.UnexpectedArg(req.names[1],
		": put the whole schedule in quotes, as in --every '0 3 * * * Europe/Berlin'")
}

// validateScheduleFlags rejects invalid uses of --every and --attempts.
func (c *runner) validateScheduleFlags(req *lockRequest) error {
	f := c.Flags
	if !f.IsSet("every") {
		if f.IsSet("attempts") {
			return c.UsageErrorf("--attempts requires --every")
		}
		return nil
	}
	for _, conflict := range scheduleConflicts {
		if f.IsSet(conflict.flag) && c.IsEnabled(conflict.flag) {
			return c.UsageErrorf("--every and --%s are mutually exclusive, because %s", conflict.flag, conflict.reason)
		}
	}
	switch attempts := f.Int("attempts"); {
	case len(req.argv) == 0 && !c.IsOneOf("lease"):
		return c.UsageErrorf(needsCommand, "--every")
	case strings.TrimSpace(f.String("every")) == "":
		return c.UsageErrorf("--every is empty; if it comes from a shell variable, check that the variable is set")
	case req.wait.conflictExitCode == 0:
		return c.UsageErrorf("-E 0 would hide a period without a success; remove it, because --every reports a " +
			"skipped run separately")
	case f.IsSet("attempts") && (attempts < 1 || attempts > locktypes.MaxAttempts):
		return c.UsageErrorf("invalid --attempts %d: must be between 1 and %d", attempts, locktypes.MaxAttempts)
	}
	return nil
}

// selectPeriod sets req.period, if --every is set.
func (c *runner) selectPeriod(req *lockRequest) error {
	if !c.Flags.IsSet("every") {
		return nil
	}
	s, text, err := parseSchedule(c.Flags.String("every"))
	if err != nil {
		return c.UsageErrorf("--every: %v", err)
	}
	run, ok := s.RunPeriod(c.invokedAt)
	if !ok {
		return c.UsageErrorf("--every: invalid schedule %q: it has no scheduled times around the current date", text)
	}
	end := time.UnixMilli(int64(run.End))
	margin := min(end.Sub(c.invokedAt)/10, maxExitMargin)
	// The first half of the margin is for the cluster's reply, which has the cause.
	req.period = period{schedule: text, giveUpAt: end.Add(-margin / 2)}
	return nil
}

// parseSchedule parses the value of --every. It also returns the text to send to the cluster, which
// includes the zone from the environment if the value lacks one.
func parseSchedule(value string) (*schedule.Schedule, string, error) {
	s, err := schedule.Parse(value)
	zone := strings.TrimSpace(os.Getenv(zoneVariable))
	if zone != "" && err == nil && s.HasZone() && !namesZone(value, zone) {
		return nil, "", fmt.Errorf("%q names another time zone than $%s (%s), so cron and lockd would "+
			"disagree about the times; remove the zone from the schedule", value, zoneVariable, zone)
	}
	lacksZone := errors.Is(err, schedule.ErrNoZone) || (err == nil && !s.HasZone())
	if zone == "" || !lacksZone {
		return s, value, err
	}
	text := value + " " + zone
	s, err = schedule.Parse(text)
	if err != nil {
		return nil, "", fmt.Errorf("%w (the zone is from $%s)", err, zoneVariable)
	}
	if !s.HasZone() { // a duration
		text = value
	}
	return s, text, nil
}

// namesZone reports whether a schedule contains zone as a field, or in a prefix such as CRON_TZ=.
func namesZone(value, zone string) bool {
	words := strings.Fields(strings.NewReplacer("=", " ", `"`, " ", "'", " ").Replace(value))
	return slices.ContainsFunc(words, func(word string) bool { return strings.EqualFold(word, zone) })
}
