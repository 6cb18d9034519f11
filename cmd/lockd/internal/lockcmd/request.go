package lockcmd

import (
	"path/filepath"
	"slices"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// A lockRequest is the parsed command line of lock, elect, shards or lease acquire.
type lockRequest struct {
	names       []string
	path        string   // executable of the command
	argv        []string // empty if there is no command
	options     []client.Option
	multiLock   bool
	anyItem     bool // from --any
	wait        waitPolicy
	ttl         time.Duration
	grace       time.Duration // the session's disconnect grace period
	minHold     time.Duration // from --at-least
	maxHold     time.Duration // from --at-most
	retryFailed bool
	period      period // from --every
	// pid is the process ID from --for, or 0 if the flag is not set.
	pid int
	// targetExited is closed when the process with the ID pid exits.
	targetExited <-chan struct{}
	// closeStderr makes lockd close standard error once it holds the lock.
	closeStderr bool
	value       []byte
	isElection  bool          // campaign for leadership
	isService   bool          // from --service
	stopTime    time.Duration // time between SIGTERM and SIGKILL
	// yieldAfter is the minimum time as leader before yielding. Zero disables yielding.
	yieldAfter time.Duration
}

// maxSessionTTL is the maximum session TTL that the cluster accepts.
const maxSessionTTL = 10 * time.Minute

// minTimeToExpiry returns the shortest time after which the cluster may free the lock of an
// unresponsive client.
func (req *lockRequest) minTimeToExpiry() time.Duration {
	if req.grace > 0 {
		return min(req.ttl, req.grace)
	}
	return req.ttl
}

// parseLockRequest parses the command line.
func (c *runner) parseLockRequest() (*lockRequest, error) {
	f := c.Flags
	req := &lockRequest{
		multiLock: f.Bool("all"), anyItem: f.Bool("any"), wait: parseWaitPolicy(f),
		ttl: f.Duration("ttl"), grace: f.Duration("grace"), stopTime: f.Duration("stop-time"),
		minHold: f.Duration("at-least"), maxHold: f.Duration("at-most"), retryFailed: f.Bool("retry-failed"),
		pid: f.Int("for"),
	}
	req.value = []byte(f.String("value"))
	req.names, req.argv = cmdline.SplitCommand(f.Args().Slice())
	if f.IsSet("command") {
		if len(req.argv) > 0 {
			return nil, c.UsageErrorf("-c STRING and -- COMMAND are mutually exclusive")
		}
		req.argv = supervise.ShellCommand(f.String("command"))
	}
	if req.stopTime == 0 {
		req.stopTime = min(5*time.Second, req.minTimeToExpiry()/3)
	}
	return req, c.completeRequest(req)
}

// completeRequest validates req, and sets its period and its client options.
func (c *runner) completeRequest(req *lockRequest) error {
	steps := []func(*lockRequest) error{
		c.checkScheduleQuotes, c.validateAnyFlag, c.validateLockFlags, c.validateCommandFlags,
		c.validateScheduleFlags, c.validateJobFlags, c.selectPeriod,
	}
	for _, step := range steps {
		if err := step(req); err != nil {
			return err
		}
	}
	req.options = append(command.LockOptions(c.Flags), c.runOptions(req)...)
	return nil
}

// validateLockFlags rejects invalid or conflicting lock options.
func (c *runner) validateLockFlags(req *lockRequest) error {
	switch f := c.Flags; {
	case len(req.names) == 0:
		return c.UsageErrorf("missing lock name before --")
	case len(req.names) > 1 && c.IsOneOf("elect", "shards"):
		return c.UnexpectedArg(req.names[1], ": put the command after --")
	case len(req.names) > 1 && !req.multiLock && c.IsOneOf("lease"):
		return c.UnexpectedArg(req.names[1], ": use --all for several locks")
	case len(req.names) > 1 && !req.multiLock:
		return c.UnexpectedArg(req.names[1], ": put the command after --, or use --all for several locks")
	case f.Bool("shared") && f.Int("take") > 0:
		return c.UsageErrorf("--shared and --take are mutually exclusive")
	case f.Bool("shared") && f.IsSet("slots"):
		return c.UsageErrorf("--shared and --slots are mutually exclusive")
	case f.IsSet("slots") && f.Int("slots") < 1:
		return c.UsageErrorf("invalid --slots %d: must be at least 1", f.Int("slots"))
	case f.Int("take") > 0 && !f.IsSet("slots"):
		return c.UsageErrorf("--take requires --slots")
	case f.IsSet("take") && f.Int("take") < 1:
		return c.UsageErrorf("invalid --take %d: must be at least 1", f.Int("take"))
	case f.Int("take") > f.Int("slots"):
		return c.UsageErrorf("invalid --take %d: must be between 1 and --slots %d", f.Int("take"), f.Int("slots"))
	case f.Bool("try") && f.IsSet("wait"):
		return c.UsageErrorf("--try and --wait are mutually exclusive")
	case req.wait.conflictExitCode < 0 || req.wait.conflictExitCode > 255:
		return c.UsageErrorf("invalid --conflict-exit-code %d: must be between 0 and 255", req.wait.conflictExitCode)
	case req.ttl < time.Second || req.ttl > maxSessionTTL:
		return c.UsageErrorf("invalid --ttl %s: must be between 1s and 10m (the TTL is renewed while lockd runs)",
			textvalue.FormatDuration(req.ttl))
	case req.stopTime < 0 || req.stopTime > req.minTimeToExpiry()/2:
		return c.UsageErrorf("invalid --stop-time %v: must be at most half of --ttl or --grace (%v)",
			req.stopTime, req.minTimeToExpiry())
	case f.IsSet("at-most") && req.maxHold <= 0:
		return c.UsageErrorf("invalid --at-most %v: must be positive", req.maxHold)
	}
	return c.CheckLockNames(req.names...)
}

// validateCommandFlags rejects options that conflict with the presence or absence of a command.
func (c *runner) validateCommandFlags(req *lockRequest) error {
	const maxMinHold = 30 * 24 * time.Hour
	f := c.Flags
	hasCommand := len(req.argv) > 0 || req.pid != 0
	switch {
	case f.IsSet("for") && req.pid < 1:
		return c.UsageErrorf("invalid process ID %d for --for", req.pid)
	case f.IsSet("for") && f.IsSet("command"):
		return c.UsageErrorf("--for and -c (--command) are mutually exclusive")
	case f.IsSet("for") && len(req.argv) > 0:
		return c.UsageErrorf("--for and -- COMMAND are mutually exclusive")
	case len(req.argv) == 0 && slices.Contains(f.Args().Slice(), "--") && !c.IsOneOf("lease"):
		return c.UsageErrorf("missing command after --")
	case f.IsSet("at-least") && (req.minHold < time.Second || req.minHold > maxMinHold):
		return c.UsageErrorf("invalid --at-least %s: must be between 1s and 720h",
			textvalue.FormatDuration(req.minHold))
	case f.IsSet("at-least") && !hasCommand:
		return c.UsageErrorf("--at-least requires a COMMAND; to hold a lock for a fixed time, use lockd lease acquire")
	case f.IsSet("command") && strings.TrimSpace(f.String("command")) == "":
		return c.UsageErrorf("-c is empty; if it comes from a shell variable, check that the variable is set")
	case f.Bool("until-last") && !hasCommand:
		return c.UsageErrorf("--until-last requires a COMMAND")
	case f.IsSet("stop-time") && !hasCommand:
		return c.UsageErrorf("--stop-time requires a COMMAND")
	}
	return nil
}

// maxProgramLen is the maximum length of a program name in bytes, as defined by the protocol.
const maxProgramLen = 256

// programName returns the base name of the command, or "" if there is no command. It omits the
// arguments, which may contain secrets.
func (req *lockRequest) programName() string {
	if len(req.argv) == 0 {
		return ""
	}
	name := filepath.Base(req.argv[0])
	return name[:min(len(name), maxProgramLen)]
}
