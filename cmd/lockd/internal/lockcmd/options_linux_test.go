package lockcmd

import (
	"fmt"
	"io"
	"maps"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// optionSpec describes how to set one option of lock or elect and how to observe its effect.
type optionSpec struct {
	args           string
	requiredOption string

	// Exactly one of these functions is set. The check function reports whether the option's effect
	// is visible in an uncontended hold. The scenario function is for options that need their own
	// run of lockd.
	check    func(*holdObservation) bool
	scenario func(*pairCase)
}

// Pseudo-options that represent the presence and the absence of a command.
const (
	withCommand    = "COMMAND"
	withoutCommand = "no COMMAND"
)

func optionSpecs() map[string]optionSpec {
	return map[string]optionSpec{
		"shared": {
			args: "--shared", check: func(h *holdObservation) bool { return h.holder.Mode == client.ModeShared },
		},
		"slots": {args: "--slots 3", check: func(h *holdObservation) bool {
			return h.lock.Slots == 3 && (h.marker == "" || h.marker == "slot 0")
		}},
		"take": {
			args:           "--take 2",
			requiredOption: "slots",
			check:          func(h *holdObservation) bool { return len(h.holder.Slots) == 2 },
		},
		"all":      {args: "--all", check: func(h *holdObservation) bool { return len(h.holder.Names) == 2 }},
		"any":      {args: "--any", check: func(h *holdObservation) bool { return h.holder.PoolCount == 1 }},
		"priority": {args: "--priority 7", check: func(h *holdObservation) bool { return h.request.Priority == 7 }},
		"ttl":      {args: "--ttl 9m", check: func(h *holdObservation) bool { return h.session.TTL == 9*time.Minute }},
		"grace": {
			args: "--grace 14s", check: func(h *holdObservation) bool { return h.session.Grace == 14*time.Second },
		},
		"lock-delay": {
			args:  "--lock-delay 40s",
			check: func(h *holdObservation) bool { return h.request.Delay == 40*time.Second },
		},
		"identity": {args: "--identity i", check: func(h *holdObservation) bool { return h.holder.Identity == "i" }},
		"value":    {args: "--value v", check: func(h *holdObservation) bool { return string(h.holder.Value) == "v" }},
		"at-least": {args: "--at-least 1h", check: func(h *holdObservation) bool { return h.blocksRepeat }},
		"command":  {check: func(h *holdObservation) bool { return h.marker != "" }},
		"for":      {check: func(h *holdObservation) bool { return h.stdout == fmt.Sprintln(h.holder.Token) }},

		"try": {
			args: "--try", scenario: func(c *pairCase) { c.checkContended(`held by "`) },
		},
		"wait": {
			args: "--wait 1h", scenario: func(c *pairCase) { c.checkContended("timed out after 10ms") },
		},
		"conflict-exit-code": {args: "-E 33", scenario: func(c *pairCase) { c.checkContended("not acquired") }},
		"until-last":         {args: "--until-last", scenario: (*pairCase).checkUntilLast},
		"stop-time":          {args: "--stop-time 40ms", scenario: (*pairCase).checkStopTime},
		"once":               {args: "--once", scenario: (*pairCase).checkOnce},
		"service":            {args: "--service", scenario: (*pairCase).checkService},
		"listen":             {args: "--listen 0", scenario: (*pairCase).checkListen},
		"yield-after":        {args: "--yield-after 200ms", scenario: (*pairCase).checkYield},
		"at-most":            {args: "--at-most 1h", scenario: (*pairCase).checkAtMost},
		"expect-every":       {args: "--expect-every 1h", scenario: (*pairCase).checkExpectEvery},
		"every":              {scenario: (*pairCase).checkEvery},
		"attempts":           {args: "--attempts 1", requiredOption: "every", scenario: (*pairCase).checkAttempts},
		"check":              {args: "--check true", scenario: (*pairCase).checkUnhealthy},
		"check-interval": {
			args: "--check-interval 1h", requiredOption: "check", scenario: (*pairCase).checkUnhealthy,
		},
		"check-startup": {
			args: "--check-startup 1h", requiredOption: "check", scenario: (*pairCase).checkUnhealthy,
		},
		"retry-failed": {
			args: "--retry-failed", requiredOption: "at-least", scenario: (*pairCase).checkRetryFailed,
		},
	}
}

// optionConflicts lists the invalid combinations, each with two words that its error must contain.
var optionConflicts = []struct{ a, b, wordA, wordB string }{
	{"shared", "take", "--shared", "--take"},
	{"shared", "slots", "--shared", "--slots"},
	{"any", "shared", "--any", "--shared"},
	{"any", "slots", "--any", "--slots"},
	{"any", "all", "--any", "--all"},
	{"any", "every", "--any", "--every"},
	{"any", "expect-every", "--any", "--expect-every"},
	{"any", "at-least", "--any", "--at-least"},
	{"any", "for", "--any", "--for"},
	{"try", "wait", "--try", "--wait"},
	{"command", withCommand, "-c ", "COMMAND"},
	{"for", "command", "--for", "--command"},
	{"for", withCommand, "--for", "COMMAND"},
	{"at-least", withoutCommand, "--at-least", "COMMAND"},
	{"until-last", withoutCommand, "--until-last", "COMMAND"},
	{"stop-time", withoutCommand, "--stop-time", "COMMAND"},
	{"check", withoutCommand, "--check", "COMMAND"},
	{"every", "for", "--every", "--for"},
	{"every", "retry-failed", "--every", "--retry-failed"},
	{"every", "at-least", "--every", "--at-least"},
	{"every", "expect-every", "--every", "--expect-every"},
	{"every", "shared", "--every", "--shared"},
	{"every", "slots", "--every", "--slots"},
	{"every", "all", "--every", "--all"},
	{"every", withoutCommand, "--every", "COMMAND"},
	{"expect-every", withoutCommand, "--expect-every", "COMMAND"},
	{"expect-every", "for", "--expect-every", "COMMAND"},
	{"retry-failed", "for", "--retry-failed", "COMMAND"},
	{"retry-failed", "shared", "--retry-failed", "--shared"},
	{"retry-failed", "slots", "--retry-failed", "--slots"},
	{"retry-failed", "all", "--retry-failed", "--all"},
}

// TestOptionPairs runs lock and elect with each pair of their options, with and without a command.
// Each combination either shows the effects of both options or is rejected with an error that names
// the conflict.
func TestOptionPairs(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	node := newPairNode(t)
	specs, unusedSpecs := optionSpecs(), optionSpecs()
	p := command.NewProgram(commands, nil, io.Discard, io.Discard)
	var cases []*pairCase
	for _, subcommand := range []*cli.Command{Lock(p), Elect(p)} {
		for i, first := range subcommand.Flags {
			a := first.Names()[0]
			if _, ok := specs[a]; !ok {
				t.Fatalf("lockd %s --%s has no entry in optionSpecs", subcommand.Name, a)
			}
			delete(unusedSpecs, a)
			for _, second := range subcommand.Flags[:i] {
				pair := []string{second.Names()[0], a}
				cases = append(cases,
					&pairCase{node: node, subcommand: subcommand.Name, pair: pair, hasCommand: true},
					&pairCase{node: node, subcommand: subcommand.Name, pair: pair})
			}
		}
	}
	if len(unusedSpecs) > 0 {
		t.Errorf("optionSpecs has entries for unknown flags: %v", slices.Collect(maps.Keys(unusedSpecs)))
	}
	// The cases are mostly idle, so run more of them concurrently than t.Parallel would allow.
	const concurrency = 12
	semaphore := make(chan struct{}, concurrency)
	var wg sync.WaitGroup
	for _, c := range cases {
		semaphore <- struct{}{}
		wg.Go(func() {
			defer func() { <-semaphore }()
			t.Run(fmt.Sprintf("%s,%s,command=%t", c.subcommand, strings.Join(c.pair, ","), c.hasCommand), c.test)
		})
	}
	wg.Wait()
}

func (c *pairCase) test(t *testing.T) {
	c.t = t
	for _, conflict := range optionConflicts {
		if !c.has(conflict.a) || !c.has(conflict.b) {
			continue
		}
		_, stderr, code := clitest.RunInProcess(t, commands, c.arguments("a", "true", 1)...)
		if code != exit.Usage || !strings.Contains(stderr, conflict.wordA) ||
			!strings.Contains(stderr, conflict.wordB) {
			t.Errorf("got exit code %d, stderr: %s; want a usage error with %q and %q",
				code, stderr, conflict.wordA, conflict.wordB)
		}
		return
	}
	hold := sync.OnceValue(c.observeHold)
	for _, option := range c.pair {
		if spec := optionSpecs()[option]; spec.scenario != nil {
			spec.scenario(c)
		} else if h := hold(); !spec.check(h) {
			t.Errorf("--%s has no effect: %+v", option, h)
		}
	}
}

// checkContended requests a lock that another client holds, and checks that lockd fails with the
// message.
func (c *pairCase) checkContended(message string) {
	name := c.newName()
	clitest.MustLock(c.t, c.node.client, name, c.conflictingOptions()...)
	var extra []string
	if c.has("wait") {
		extra = []string{"--wait", "10ms"}
	} else if !c.has("try") {
		extra = []string{"--try"}
	}
	if c.has("any") && strings.HasPrefix(message, "held by") {
		message = noFreeItem
	}
	if c.isRun(!c.has("wait")) {
		message = `blocks it (held by "the-test")`
	}
	want := exit.NotAcquired
	if c.has("conflict-exit-code") {
		want = 33
	}
	r := c.start(name, "true", extra...)
	if code := r.wait(); code != want || !strings.Contains(r.stderr.String(), message) {
		c.t.Errorf("got exit code %d, stderr: %s; want %d and %q", code, r.stderr.String(), want, message)
	}
}

// isRun reports whether the case's request is a run of a job, given whether it has --try.
func (c *pairCase) isRun(isTry bool) bool {
	if c.has("shared") || c.has("slots") || c.has("all") || c.has("for") {
		return false
	}
	return c.has("every") || c.has("retry-failed") || (c.has("at-least") && isTry)
}

// conflictingOptions returns the options of a request that conflicts with the case's request.
func (c *pairCase) conflictingOptions() []client.Option {
	if c.has("slots") {
		return []client.Option{client.Slots(3), client.SlotCount(3)}
	}
	return nil
}

// checkUntilLast checks that the lock stays held while a child of the exited command is running.
func (c *pairCase) checkUntilLast() {
	r := c.start(c.newName(), `sh -c 'echo >"$0/started"; read go <"$0/pipe"' "$dir" &
		until [ -s "$dir/started" ]; do sleep 0.01; done`)
	h := r.waitForGrant()
	r.waitForStderr("holding the lock until these processes exit")
	check, err := c.node.client.CheckToken(c.t.Context(), r.name, h.Token)
	if err != nil || check.Validity != client.TokenValid {
		c.t.Errorf("CheckToken() = %+v, %v; want a valid token", check, err)
	}
}

// checkStopTime checks that a command that ignores SIGTERM is killed after --stop-time.
func (c *pairCase) checkStopTime() {
	r := c.start(c.newName(), `trap '' TERM; `+pairScript)
	r.waitForGrant()
	clitest.BreakHolder(c.t, c.node.client, r.name, client.BreakOptions{Now: true})
	r.waitForStderr("KILL within 40ms")
	if c.has("for") {
		r.wait() // lockd exits after the --for process has exited
	} else {
		r.waitForStderr("was killed")
	}
}

// checkOnce checks that a candidate exits after it first loses leadership.
func (c *pairCase) checkOnce() {
	r := c.start(c.newName(), pairScript)
	r.waitForGrant()
	clitest.BreakHolder(c.t, c.node.client, r.name, client.BreakOptions{Now: true})
	if code := r.wait(); code != exit.LockLost {
		c.t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.LockLost, r.stderr.String())
	}
}

// checkService checks that a candidate reports its role.
func (c *pairCase) checkService() {
	r := c.start(c.newName(), pairScript)
	r.waitForStderr(fmt.Sprintf("leading election %q with token %d", r.name, r.waitForGrant().Token))
}

// checkListen checks that the leader passes the check for load balancers.
func (c *pairCase) checkListen() {
	r := c.start(c.newName(), pairScript)
	r.waitForGrant()
	waitForSuccess(c.t, regexp.MustCompile(checksPattern).FindStringSubmatch(r.stderr.String())[1]+"/leader")
}

// checkYield checks that the leader yields to a candidate with a higher priority.
func (c *pairCase) checkYield() {
	r := c.start(c.newName(), pairScript)
	clitest.WaitFor(c.t, "the candidate to be elected",
		func() bool { _, held := clitest.LockCounts(c.t, c.node.client, r.name); return held == 1 })
	// MaxWait is shorter than the default of --yield-after, so this request is granted only if the
	// flag takes effect.
	_, err := c.node.client.Lock(c.t.Context(), r.name, client.Priority(100), client.MaxWait(25*time.Second))
	if err != nil {
		c.t.Errorf("the leader did not yield: %v", err)
	}
	r.waitForStderr(client.ErrYielded.Error())
}

// checkAtMost checks that the hold ends as interrupted at the time limit.
func (c *pairCase) checkAtMost() {
	extra := []string{"--at-most", "10ms"}
	if c.subcommand == "elect" {
		extra = append(extra, "--once")
	}
	r := c.start(c.newName(), pairScript, extra...)
	r.waitForStderr("time limit of 10ms exceeded")
	if code := r.wait(); code != exit.LockLost && !c.has("for") {
		c.t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.LockLost, r.stderr.String())
	}
	if c.has("at-least") || c.has("lock-delay") {
		return
	}
	l := clitest.MustLock(c.t, c.node.client, r.name, c.conflictingOptions()...)
	if outcome := l.PreviousResult().Outcome; outcome != client.OutcomeInterrupted {
		c.t.Errorf("got outcome %v, want interrupted", outcome)
	}
}

// checkExpectEvery checks that the lock becomes a job.
func (c *pairCase) checkExpectEvery() {
	name := c.newName() + "/job"
	c.start(name, "true").wait()
	table, err := c.node.client.Jobs(c.t.Context(), name)
	if err != nil || len(table.Jobs) == 0 || table.Jobs[0].Interval != time.Hour {
		c.t.Errorf("Jobs() = %+v, %v; want an hourly job", table, err)
	}
}

// checkEvery checks that a success skips the next run.
func (c *pairCase) checkEvery() {
	name := c.newName()
	for _, script := range []string{"true", "exit 3"} {
		r := c.start(name, script)
		if code := r.wait(); code != 0 {
			c.t.Errorf("%s: got exit code %d (want 0), stderr: %s", script, code, r.stderr.String())
		}
	}
}

// checkAttempts checks that a failed run is not retried.
func (c *pairCase) checkAttempts() {
	name := c.newName()
	c.start(name, "exit 3").wait()
	c.start(name, "true").waitForStderr("has failed in this period")
}

// checkRetryFailed checks that a failed run has no minimum hold time.
func (c *pairCase) checkRetryFailed() {
	r := c.start(c.newName(), "exit 3")
	if code := r.wait(); code != 3 {
		c.t.Errorf("got exit code %d (want 3), stderr: %s", code, r.stderr.String())
	}
	clitest.MustLock(c.t, c.node.client, r.name)
}

// checkUnhealthy checks that a failing check ends the term. With the default interval or startup
// time, that would take longer than the test waits.
func (c *pairCase) checkUnhealthy() {
	r := c.start(c.newName(), pairScript, "--check", "false", "--check-interval", "100ms", "--check-startup", "0")
	r.waitForStderr(fmt.Sprintf("lost leadership of %q: health check failed", r.name))
}
