package main

import (
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

// optionRow describes how to set one option of lock or elect and how to observe its effect.
type optionRow struct {
	args     string
	requires string // option that this option depends on

	// Exactly one of these functions is set. The check function inspects an uncontended grant, and
	// scenario runs lockd itself.
	check    func(*pairHold) bool
	scenario func(*pairCase)
}

// Pseudo-options that represent the presence and the absence of a command.
const (
	withCommand    = "COMMAND"
	withoutCommand = "no COMMAND"
)

func optionRows() map[string]optionRow {
	return map[string]optionRow{
		"shared": {args: "--shared", check: func(h *pairHold) bool { return h.holder.Mode == client.ModeShared }},
		"slots": {args: "--slots 3", check: func(h *pairHold) bool {
			return h.lock.Slots == 3 && (h.started == "" || h.started == "slot 0")
		}},
		"take": {
			args:     "--take 2",
			requires: "slots",
			check:    func(h *pairHold) bool { return len(h.holder.Slots) == 2 },
		},
		"all":      {args: "--all", check: func(h *pairHold) bool { return len(h.holder.Names) == 2 }},
		"priority": {args: "--priority 7", check: func(h *pairHold) bool { return h.request.Priority == 7 }},
		"ttl":      {args: "--ttl 9m", check: func(h *pairHold) bool { return h.session.TTL == 9*time.Minute }},
		"grace":    {args: "--grace 14s", check: func(h *pairHold) bool { return h.session.Grace == 14*time.Second }},
		"lock-delay": {
			args:  "--lock-delay 40s",
			check: func(h *pairHold) bool { return h.request.Delay == 40*time.Second },
		},
		"value":    {args: "--value v", check: func(h *pairHold) bool { return string(h.holder.Value) == "v" }},
		"at-least": {args: "--at-least 1h", check: func(h *pairHold) bool { return h.heldAfterExit }},
		"command":  {check: func(h *pairHold) bool { return h.started != "" }},
		"for":      {check: func(h *pairHold) bool { return h.stdout == fmt.Sprintln(h.holder.Token) }},

		"try":                {args: "--try", scenario: func(c *pairCase) { c.contend("held by another client") }},
		"wait":               {args: "--wait 1h", scenario: func(c *pairCase) { c.contend("timed out after 10ms") }},
		"conflict-exit-code": {args: "-E 33", scenario: func(c *pairCase) { c.contend("not acquired") }},
		"until-last":         {args: "--until-last", scenario: (*pairCase).outliveCommand},
		"stop-time":          {args: "--stop-time 40ms", scenario: (*pairCase).ignoreTerm},
		"once":               {args: "--once", scenario: (*pairCase).loseOnce},
		"yield-after":        {args: "--yield-after 200ms", scenario: (*pairCase).yield},
	}
}

// optionConflicts lists the invalid combinations, each with two words that its error must contain.
var optionConflicts = []struct{ a, b, wordA, wordB string }{
	{"shared", "take", "--shared", "--take"},
	{"shared", "slots", "--shared", "--slots"},
	{"try", "wait", "--try", "--wait"},
	{"command", withCommand, "-c ", "COMMAND"},
	{"for", "command", "--for", "--command"},
	{"for", withCommand, "--for", "COMMAND"},
	{"at-least", withoutCommand, "--at-least", "COMMAND"},
}

// TestOptionPairs runs lock and elect with each pair of their options, with and without a command.
// Each combination either shows the effects of both options or is rejected with an error that names
// the conflict.
func TestOptionPairs(t *testing.T) {
	skipIfShort(t)
	node := newPairNode(t)
	rows, unused := optionRows(), optionRows()
	p := newProgram(nil, io.Discard, io.Discard)
	var cases []*pairCase
	for _, verb := range []*cli.Command{p.lockCommand(), p.electCommand()} {
		for i, first := range verb.Flags {
			a := first.Names()[0]
			if _, ok := rows[a]; !ok {
				t.Fatalf("lockd %s --%s has no row in optionRows", verb.Name, a)
			}
			delete(unused, a)
			for _, second := range verb.Flags[:i] {
				pair := []string{second.Names()[0], a}
				cases = append(cases,
					&pairCase{node: node, verb: verb.Name, pair: pair, command: true},
					&pairCase{node: node, verb: verb.Name, pair: pair})
			}
		}
	}
	if len(unused) > 0 {
		t.Errorf("optionRows has rows for unknown flags: %v", slices.Collect(maps.Keys(unused)))
	}
	// The cases are mostly idle, so run more of them concurrently than t.Parallel would allow.
	const concurrency = 12
	semaphore := make(chan struct{}, concurrency)
	var wg sync.WaitGroup
	for _, c := range cases {
		semaphore <- struct{}{}
		wg.Go(func() {
			defer func() { <-semaphore }()
			t.Run(fmt.Sprintf("%s,%s,command=%t", c.verb, strings.Join(c.pair, ","), c.command), c.test)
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
		_, stderr, code := runInProcess(t, c.arguments("a", "true", 1)...)
		if code != exit.Usage || !strings.Contains(stderr, conflict.wordA) ||
			!strings.Contains(stderr, conflict.wordB) {
			t.Errorf("got exit code %d, stderr: %s; want a usage error with %q and %q",
				code, stderr, conflict.wordA, conflict.wordB)
		}
		return
	}
	hold := sync.OnceValue(c.hold)
	for _, option := range c.pair {
		if row := optionRows()[option]; row.scenario != nil {
			row.scenario(c)
		} else if h := hold(); !row.check(h) {
			t.Errorf("--%s has no effect: %+v", option, h)
		}
	}
}

// contend requests a lock that another client holds, and checks that lockd fails with the message.
func (c *pairCase) contend(message string) {
	name := c.newName()
	mustLock(c.t, c.node.client, name, c.conflictingOptions()...)
	var extra []string
	if c.has("wait") {
		extra = []string{"--wait", "10ms"}
	} else if !c.has("try") {
		extra = []string{"--try"}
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

// conflictingOptions returns the options of a request that conflicts with the case's request.
func (c *pairCase) conflictingOptions() []client.Option {
	if c.has("slots") {
		return []client.Option{client.Slots(3), client.SlotCount(3)}
	}
	return nil
}

// warnsWithoutCommand reports whether the case runs without a command. If so, it checks that lockd
// warns that the flag has no effect.
func (c *pairCase) warnsWithoutCommand(flag string) bool {
	if !c.has(withoutCommand) {
		return false
	}
	r := c.start(c.newName(), "")
	r.waitForGrant()
	r.expect("warning: " + flag + " has no effect")
	return true
}

// outliveCommand checks that the lock stays held while a child of the exited command is running.
func (c *pairCase) outliveCommand() {
	if c.warnsWithoutCommand("--until-last") {
		return
	}
	r := c.start(c.newName(), `sh -c 'echo >"$0/started"; read go <"$0/pipe"' "$dir" &
		until [ -s "$dir/started" ]; do sleep 0.01; done`)
	h := r.waitForGrant()
	r.expect("holding the lock until these processes exit")
	check, err := c.node.client.CheckToken(c.t.Context(), r.name, h.Token)
	if err != nil || check.Validity != client.TokenValid {
		c.t.Errorf("CheckToken() = %+v, %v; want a valid token", check, err)
	}
}

// ignoreTerm checks that a command that ignores SIGTERM is killed after the stop time.
func (c *pairCase) ignoreTerm() {
	if c.warnsWithoutCommand("--stop-time") {
		return
	}
	r := c.start(c.newName(), `trap '' TERM; `+pairScript)
	r.waitForGrant()
	breakHolder(c.t, c.node.client, r.name, client.BreakOptions{Now: true})
	r.expect("KILL within 40ms")
	if c.has("for") {
		r.wait() // the keeper exits after the process has exited
	} else {
		r.expect("was killed")
	}
}

// loseOnce checks that a candidate exits after it first loses leadership.
func (c *pairCase) loseOnce() {
	r := c.start(c.newName(), pairScript)
	r.waitForGrant()
	breakHolder(c.t, c.node.client, r.name, client.BreakOptions{Now: true})
	if code := r.wait(); code != exit.LockLost {
		c.t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.LockLost, r.stderr.String())
	}
}

// yield checks that the leader yields to a candidate with a higher priority.
func (c *pairCase) yield() {
	r := c.start(c.newName(), pairScript)
	waitFor(c.t, "the candidate to be elected",
		func() bool { _, held := lockCounts(c.t, c.node.client, r.name); return held == 1 })
	// The maximum wait is shorter than the default of --yield-after.
	_, err := c.node.client.Lock(c.t.Context(), r.name, client.Priority(100), client.MaxWait(25*time.Second))
	if err != nil {
		c.t.Errorf("the leader did not yield: %v", err)
	}
	r.expect(client.ErrYielded.Error())
}
