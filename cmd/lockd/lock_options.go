package main

import (
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// demand is what a command line asks for.
type demand struct {
	names      []string
	path       string   // of the program to run
	argv       []string // empty: no command
	options    []client.Option
	try, all   bool
	wait       time.Duration // 0: for ever
	conflict   int
	ttl        time.Duration
	grace      time.Duration
	atLeast    time.Duration
	process    int             // for which the lock is taken, 0: none
	over       <-chan struct{} // closed when that has ended
	silent     bool            // nothing is said once the lock is held
	value      []byte
	election   bool // the lock is a leadership
	stopTime   time.Duration
	yieldAfter time.Duration // of a leadership, 0: it is not given to anybody with a higher priority
}

// longestTTL is the longest that the cluster gives a session.
const longestTTL = 10 * time.Minute

// silence is how long the lock outlives the last sign of life.
func (d *demand) silence() time.Duration {
	if d.grace > 0 {
		return min(d.ttl, d.grace)
	}
	return d.ttl
}

// demand parses the command line. It also looks up the command, so that a missing program is
// reported before the lock is acquired.
func (c *call) demand() (*demand, error) {
	f := c.flags
	d := &demand{
		try: f.Bool("try"), all: f.Bool("all"), wait: f.Duration("wait"), conflict: f.Int("conflict-exit-code"),
		ttl: f.Duration("ttl"), grace: f.Duration("grace"), stopTime: f.Duration("stop-time"),
		atLeast: f.Duration("at-least"), process: f.Int("for"),
	}
	d.value = []byte(f.String("value"))
	d.names, d.argv = splitCommand(f.Args().Slice())
	if f.IsSet("command") {
		if len(d.argv) > 0 {
			return nil, c.usage("-c STRING and -- COMMAND exclude each other")
		}
		d.argv = shellCommand(f.String("command"))
	}
	if f.IsSet("wait") && d.wait <= 0 {
		d.try = true
	}
	if d.stopTime == 0 {
		d.stopTime = min(5*time.Second, d.silence()/3)
	}
	if err := c.check(d); err != nil {
		return nil, err
	}
	if err := c.checkCommand(d); err != nil {
		return nil, err
	}
	d.options = c.options()
	var err error
	if len(d.argv) > 0 {
		d.path, err = findProgram(d.argv[0])
	}
	return d, err
}

// check rejects invalid or conflicting options for the lock.
func (c *call) check(d *demand) error {
	switch f := c.flags; {
	case len(d.names) == 0:
		return c.usage("NAME is missing: it stands before --")
	case len(d.names) > 1 && c.flags.Command.Name == "elect":
		return c.unexpected(d.names[1], ": put the command after --")
	case len(d.names) > 1 && !d.all:
		return c.unexpected(d.names[1], ": put a command behind --, and --all before several names")
	case f.Bool("shared") && f.Int("take") != 0:
		return c.usage("--shared and --take exclude each other")
	case f.Bool("shared") && f.IsSet("slots"):
		return c.usage("--shared and --slots exclude each other")
	case f.IsSet("slots") && f.Int("slots") < 1:
		return c.usage("--slots %d: say at least 1", f.Int("slots"))
	case f.Int("take") != 0 && !f.IsSet("slots"):
		return c.usage("--take requires --slots")
	case f.Int("take") < 0 || f.Int("take") > f.Int("slots"):
		return c.usage("--take %d is not between 1 and --slots %d", f.Int("take"), f.Int("slots"))
	case f.Bool("try") && f.IsSet("wait"):
		return c.usage("--try and --wait exclude each other")
	case d.conflict < 0 || d.conflict > 255:
		return c.usage("--conflict-exit-code %d is not between 0 and 255", d.conflict)
	case d.ttl < time.Second || d.ttl > longestTTL:
		return c.usage("--ttl %s is not from 1s to 10m: it says how soon others get the lock when lockd dies", apitypes.Short(d.ttl))
	case d.stopTime < 0 || d.stopTime > d.silence()/2:
		return c.usage("--stop-time %v is more than half of --ttl, or --grace, %v", d.stopTime, d.silence())
	}
	return nil
}

// checkCommand rejects options that conflict with the presence or absence of a command. An option
// that merely has nothing to act on gets a warning, because the lock is still useful.
func (c *call) checkCommand(d *demand) error {
	const maxAtLeast = 30 * 24 * time.Hour
	f := c.flags
	supervises := len(d.argv) > 0 || d.process != 0
	switch {
	case f.IsSet("for") && d.process < 1:
		return c.usage("invalid process ID %d for --for", d.process)
	case f.IsSet("for") && f.IsSet("command"):
		return c.usage("--for and -c (--command) exclude each other")
	case f.IsSet("for") && len(d.argv) > 0:
		return c.usage("--for and -- COMMAND exclude each other")
	case len(d.argv) == 0 && slices.Contains(f.Args().Slice(), "--"):
		return c.usage("COMMAND is missing behind --")
	case f.IsSet("at-least") && (d.atLeast < time.Second || d.atLeast > maxAtLeast):
		return c.usage("--at-least %s is not between 1s and 720h", apitypes.Short(d.atLeast))
	case f.IsSet("at-least") && !supervises:
		return c.usage("--at-least is for a COMMAND; to hold a lock for a time: lockd lease acquire")
	}
	if !supervises && f.Bool("until-last") {
		c.say("warning: --until-last has no effect without a COMMAND")
	}
	if !supervises && f.IsSet("stop-time") {
		c.say("warning: --stop-time has no effect without a COMMAND")
	}
	return nil
}

// splitCommand divides arguments at the first "--".
func splitCommand(args []string) (names, argv []string) {
	i := slices.Index(args, "--")
	if i < 0 {
		return args, nil
	}
	return args[:i], args[i+1:]
}

// options returns the client options that the flags select.
func (c *call) options() []client.Option {
	var options []client.Option
	f := c.flags
	if f.Bool("shared") {
		options = append(options, client.Shared())
	}
	if n := f.Int("slots"); n > 0 {
		options = append(options, client.Slots(n))
	}
	if n := f.Int("take"); n > 0 {
		options = append(options, client.SlotCount(n))
	}
	if n := f.Int("priority"); n != 0 {
		options = append(options, client.Priority(n))
	}
	if d := f.Duration("at-least"); d > 0 {
		options = append(options, client.AtLeast(d))
	}
	if d := f.Duration("lock-delay"); d != 0 {
		options = append(options, client.LockDelay(d))
	}
	if f.IsSet("value") {
		options = append(options, client.Value([]byte(f.String("value"))))
	}
	return options
}
