//go:build unix

package inspectcmd

import (
	"encoding/json"
	"strings"
	"testing"
	"testing/synctest"
	"time"
	"unicode"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/test/fields"
	"github.com/lockd/lockd/internal/test/tier"
)

// sampleHolder returns a healthy holder that acquired its lock a minute ago.
func sampleHolder() client.Holder {
	return client.Holder{
		Identity: "db1:19326", Host: "db1", PID: 19326,
		Origin: client.Origin{Program: "backup.sh", Account: "batch", TraceID: "4bf92f3577b34da6a3ce929d0e0e4736"},
		Token:  903_812_345_678_001, Session: client.SessionID{1, 2, 3}, Mode: client.ModeExclusive,
		Since: time.Minute, Names: []string{"jobs/nightly"},
		Liveness: client.Liveness{
			State: client.LivenessConnected, KeepAliveAge: time.Second, ExpiresIn: 14 * time.Second,
		},
	}
}

func explanationWith(holders ...client.Holder) client.Explanation {
	return client.Explanation{
		Obstacle:    client.ObstacleHeld,
		Lock:        client.LockInfo{Name: "jobs/nightly", Held: len(holders), Holders: holders},
		TypicalHold: 2 * time.Minute, TypicalHoldSamples: 20,
	}
}

func mustCapture(t *testing.T, asJSON bool, f func(*cmdContext) error) string {
	t.Helper()
	out, err := captureOutput(asJSON, f)
	if err != nil {
		t.Fatal(err)
	}
	return out
}

func TestWhyDistinguishesIncidents(t *testing.T) {
	const s = time.Second
	lease := func(h *client.Holder, sinceRenewal, left time.Duration) {
		h.Session, h.Lease, h.Left = client.SessionID{}, client.LeaseID{1}, left
		h.Liveness = client.Liveness{State: client.LivenessLease, KeepAliveAge: sinceRenewal, ExpiresIn: left}
	}
	var all strings.Builder
	synctest.Test(t, func(t *testing.T) {
		for _, incident := range []struct {
			name  string
			stage func(*client.Holder)
		}{
			{"healthy", func(*client.Holder) {}},
			{"killed", func(h *client.Holder) {
				h.Liveness = client.Liveness{
					State: client.LivenessDisconnected, KeepAliveAge: 4 * s, DisconnectedFor: 3 * s, ExpiresIn: 11 * s,
				}
			}},
			{"killed with a long TTL", func(h *client.Holder) {
				h.Liveness = client.Liveness{
					State: client.LivenessDisconnected, KeepAliveAge: 4 * s, DisconnectedFor: 3 * s, ExpiresIn: 596 * s,
				}
			}},
			{"hung", func(h *client.Holder) { h.Since = 50 * time.Minute }},
			{"partitioned", func(h *client.Holder) {
				h.Liveness = client.Liveness{State: client.LivenessUnresponsive, KeepAliveAge: 9 * s, ExpiresIn: 6 * s}
			}},
			{"forgotten lease", func(h *client.Holder) { h.Since = time.Hour; lease(h, time.Hour, 23*time.Hour) }},
			{"lease whose renewals stopped", func(h *client.Holder) { lease(h, 20*s, 10*s) }},
			{"renewed lease", func(h *client.Holder) { lease(h, 5*s, 25*s) }},
			{"minimum hold", func(h *client.Holder) {
				lease(h, 0, time.Hour)
				h.Result, h.Worked = failedRun, time.Minute
				h.Retained, h.Since, h.Liveness.State = client.EndReleased, time.Hour, client.LivenessUnknown
			}},
			{"minimum hold after a success", func(h *client.Holder) {
				lease(h, 0, time.Hour)
				h.Result, h.Worked = succeededRun, time.Minute
				h.Retained, h.Liveness.State = client.EndReleased, client.LivenessUnknown
			}},
			{"minimum hold after a kill", func(h *client.Holder) {
				lease(h, 0, time.Hour)
				h.Result.Outcome, h.Worked = client.OutcomeInterrupted, 24*s
				h.Retained, h.Liveness.State = client.EndExpired, client.LivenessUnknown
			}},
			{"lock-delay", func(h *client.Holder) {
				*h = client.Holder{Token: h.Token, Since: time.Hour, Ended: client.EndExpired, Left: 9 * s}
			}},
			{"pending break", func(h *client.Holder) {
				h.Broken = &client.BrokenError{
					By: "ops1:77", Account: "alice", Reason: "stuck since 02:00", Until: time.Now().Add(20 * s),
				}
			}},
			{"new leader", func(h *client.Holder) { h.Liveness = client.Liveness{ExpiresIn: 13 * s} }},
			{"no leader", func(h *client.Holder) { h.Liveness = client.Liveness{} }},
		} {
			h := sampleHolder()
			incident.stage(&h)
			e := explanationWith(h)
			if h.Ended != client.EndUnknown {
				e.Obstacle, e.Left = client.ObstacleDelay, h.Left
			}
			out := mustCapture(t, false, func(c *cmdContext) error { return c.printExplanation(e, jobRow{}, noShard) })
			_, details, _ := strings.Cut(out, "\n") // the first line is wrapped only on a terminal
			clitest.CheckWidth(t, details)
			all.WriteString("-- " + incident.name + " --\n" + out)
			if got := apitypes.NewLock(e.Lock).Holders[0].WorkedAtMost; got != strings.Contains(out, "at most 24s") {
				t.Errorf("%s: worked_at_most is %v, but the text is:\n%s", incident.name, got, out)
			}
			if got := apitypes.NewExplanation("", e).UnusuallyLong; got != strings.Contains(out, "times longer") {
				t.Errorf("%s: unusually_long is %v, but the text is:\n%s", incident.name, got, out)
			}
		}
	})
	clitest.CheckGolden(t, "why.txt", all.String())
}

func TestWhyListsStuckHoldersFirst(t *testing.T) {
	dead := sampleHolder()
	dead.Identity, dead.Liveness.State = "dead", client.LivenessDisconnected
	e := explanationWith(sampleHolder(), sampleHolder(), sampleHolder(), sampleHolder(), dead)
	out := mustCapture(t, false, func(c *cmdContext) error { return c.printExplanation(e, jobRow{}, noShard) })
	if !strings.HasPrefix(strings.Split(out, "\n")[2], "holder dead ") || !strings.Contains(out, "2 more holders") {
		t.Errorf("want the disconnected holder first and two holders omitted, got:\n%s", out)
	}
}

func TestSuggestedCommandQuotesName(t *testing.T) {
	for name, want := range map[string]string{
		"jobs/a-1":    "lockd break jobs/a-1 --now",
		"a; reboot x": "lockd break 'a; reboot x' --now",
		"a'$(id)b":    `lockd break 'a'\''$(id)b' --now`,
		"-a":          "lockd break --now -- -a",
	} {
		if got := output.FormatCommand("break", name, "--now"); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

// TestShowHolderFields checks that every field of a holder affects the text of "lockd show", or is
// deliberately omitted. Package apitypes has the same test for JSON.
func TestShowHolderFields(t *testing.T) {
	omitted := map[string]string{
		"Owner":    "it is meaningful only within the holder's session",
		"Levels":   "reentrancy is internal to the holder",
		"Metadata": "it is the raw encoding of the client's identity and trace context",
	}
	disconnected, lease, retained := sampleHolder(), sampleHolder(), sampleHolder()
	retained.Retained, retained.Result = client.EndReleased, failedRun
	disconnected.Liveness.State, lease.Lease = client.LivenessDisconnected, client.LeaseID{1}
	synctest.Test(t, func(t *testing.T) {
		samples := []client.Holder{disconnected, lease, retained, sampleKey("redis", time.Hour, 0)}
		fields.Check(t, samples, omitted, func(h client.Holder) string {
			info := client.LockInfo{Holders: []client.Holder{h}}
			return mustCapture(t, false, func(c *cmdContext) error { return lockview.PrintLock(&c.Printer, info) })
		})
	})
}

func TestShowWaiterFields(t *testing.T) {
	omitted := map[string]string{
		"Owner":        "it is meaningful only within the waiter's session",
		"Metadata":     "it is the raw encoding of the client's identity and trace context",
		"SessionIndex": "it only identifies the successor in a handover",
		"Seq":          "it only identifies the successor in a handover",
	}
	sample := client.Waiter{
		Mode: client.ModeSlot, Names: []string{"a"}, Liveness: client.Liveness{State: client.LivenessDisconnected},
	}
	fields.Check(t, []client.Waiter{sample}, omitted, func(w client.Waiter) string {
		info := client.LockInfo{Waiters: []client.Waiter{w}}
		return mustCapture(t, false, func(c *cmdContext) error { return lockview.PrintLock(&c.Printer, info) })
	})
}

func TestClientTextIsInertInWhyAndShow(t *testing.T) {
	const text = "a\x1b[2J\u009b31m\r\nforged\u202e\u2066\u2028\x7f\U000e0041z"
	person := client.Person{Identity: text, Host: text}
	origin := client.Origin{Program: text, Account: text, TraceID: text}
	hung := client.Holder{
		Person: person, Origin: origin, Names: []string{text, text}, Value: []byte(text), Since: time.Hour,
		Liveness: client.Liveness{State: client.LivenessConnected}, Result: client.Result{Message: text},
	}
	breaking := hung
	breaking.Broken = &client.BrokenError{By: text, Account: text, Reason: text}
	held := explanationWith(hung, breaking)
	held.Lock.Name, held.Elsewhere, held.Lock.Waiting = text, []string{text}, 1
	held.Lock.Last.Token, held.Lock.LastResult = 1, failedRun
	held.Lock.Waiters = []client.Waiter{{Person: person, Origin: origin, Names: hung.Names, Value: hung.Value}}
	queued := held
	queued.Obstacle = client.ObstacleQueue
	for name, printResult := range map[string]func(*cmdContext) error{
		"show":       func(c *cmdContext) error { return lockview.PrintLock(&c.Printer, held.Lock) },
		"why held":   func(c *cmdContext) error { return c.printExplanation(held, jobRow{}, noShard) },
		"why queued": func(c *cmdContext) error { return c.printExplanation(queued, jobRow{}, noShard) },
	} {
		for _, asJSON := range []bool{false, true} {
			out := mustCapture(t, asJSON, printResult)
			if strings.ContainsFunc(out, func(r rune) bool { return r != '\n' && !unicode.IsGraphic(r) }) ||
				strings.Contains(out, "\nforged") {
				t.Errorf("%s (JSON: %v) contains control characters: %q", name, asJSON, out)
			}
			var decoded struct{ Name string }
			if asJSON && (json.Unmarshal([]byte(out), &decoded) != nil || decoded.Name != text) {
				t.Errorf("%s: the name decodes as %q, want %q", name, decoded.Name, text)
			}
		}
	}
}

// TestWhyReportsLiveness runs the commands against a node, to cover the options that they pass.
func TestWhyReportsLiveness(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	clitest.MustLock(t, c, "held")
	for _, args := range [][]string{
		{"lease", "acquire", "leased", "--ttl", "1h"},
		{"lock", "retained", "--at-least", "1h", "--", "true"},
	} {
		if _, stderr, code := clitest.Run(t, endpoint, args...); code != 0 {
			t.Fatalf("%v: exit code %d: %s", args, code, stderr)
		}
	}
	for name, want := range map[string]string{
		"held":     "liveness  connected, last keepalive",
		"leased":   "ago, never renewed, expires in",
		"retained": "finished (succeeded), free in",
	} {
		for _, args := range [][]string{{"why", name}, {"why", name, "--stale"}, {"show", name}} {
			if stdout, stderr, _ := runAgainst(t, endpoint, args...); !strings.Contains(stdout, want) {
				t.Errorf("%v: got %q and %q, want %q", args, stdout, stderr, want)
			}
		}
	}
}

func TestWhyWithoutLeader(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	c := clitest.StartCluster(t, 3)
	endpoint := c.Addresses(0).Client
	if _, stderr, code := runAgainst(t, endpoint, "lease", "acquire", "a", "--ttl", "1h"); code != 0 {
		t.Fatalf("lease acquire: exit code %d: %s", code, stderr)
	}
	if _, stderr, code := runAgainst(t, endpoint, "why", "a"); code != 0 { // waits until the grant is applied
		t.Fatalf("why: exit code %d: %s", code, stderr)
	}
	c.Crash(1)
	c.Crash(2)
	clitest.WaitFor(t, "the error to suggest --stale", func() bool {
		_, stderr, code := runAgainst(t, endpoint, "--timeout", "300ms", "why", "a")
		return code == exit.Unavailable && strings.Contains(stderr, "add --stale")
	})
	if stdout, stderr, code := runAgainst(t, endpoint, "why", "a", "--stale"); !strings.Contains(stdout, "held by") {
		t.Errorf("why --stale: got exit code %d, %q and %q, want the holder", code, stdout, stderr)
	}
}

func TestWhySuggestsBreakWithReason(t *testing.T) {
	hung, lease := sampleHolder(), sampleHolder()
	hung.Since = time.Hour
	lease.Lease = client.LeaseID{1}
	lease.Liveness = client.Liveness{State: client.LivenessLease, KeepAliveAge: time.Hour}
	breaking := lease
	breaking.Broken = &client.BrokenError{}
	for _, h := range []client.Holder{hung, lease, breaking} {
		if advice, command := advise(explanationWith(h), jobRow{}, h); !strings.Contains(command, " --reason '") {
			t.Errorf("%s\ngot %q, want a command with a reason", advice, command)
		}
	}
}

func TestWhyStatesAgeOfOldKeepAlive(t *testing.T) {
	for _, heldFor := range []time.Duration{5 * time.Minute, time.Hour} {
		h := sampleHolder()
		h.Since, h.Liveness.KeepAliveAge = heldFor, 4*time.Minute
		advice, _ := advise(explanationWith(h), jobRow{}, h)
		if !strings.HasPrefix(advice, "The holder was last alive 4m ago") {
			t.Errorf("held for %v: got %q, want the age of the keepalive", heldFor, advice)
		}
	}
}

func TestWhyNamesClientWithoutIdentity(t *testing.T) {
	e := explanationWith(client.Holder{Since: time.Minute})
	e.Lock.Waiting, e.Lock.Waiters = 1, []client.Waiter{{}}
	for obstacle, want := range map[client.Obstacle]string{
		client.ObstacleHeld:  "held by an unnamed client for 1m; 1 in the queue, first an unnamed client",
		client.ObstacleQueue: "an unnamed client is ahead in the queue",
	} {
		if e.Obstacle = obstacle; !strings.Contains(apitypes.Explain(e), want) {
			t.Errorf("got %q, want %q", apitypes.Explain(e), want)
		}
	}
}

func TestWhyMentionsLostHoldOfFreeLock(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	for _, name := range []string{"broken", "reused"} {
		clitest.MustLock(t, c, name)
		clitest.BreakHolder(t, c, name, client.BreakOptions{Now: true})
	}
	if err := clitest.MustLock(t, clitest.NewClient(t, endpoint), "reused").Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	if _, err := c.TryLease(t.Context(), "expired", time.Second); err != nil {
		t.Fatal(err)
	}
	clitest.WaitFor(t, "the lease to expire", func() bool {
		e, err := c.Explain(t.Context(), "expired")
		return err == nil && e.Obstacle == client.ObstacleNone
	})
	for name, want := range map[string]string{
		"broken": "\nThe previous hold was broken, so its run was interrupted. " +
			"For details, run:\n  lockd history broken\n",
		"expired": "\nThe previous hold expired, so its run was interrupted. " +
			"For details, run:\n  lockd history expired\n",
		"reused": "",
		"unused": "",
	} {
		stdout, stderr, code := runAgainst(t, endpoint, "why", name)
		if want = `"` + name + `" is free: a request would be granted now` + "\n" + want; code != 0 || stdout != want {
			t.Errorf("why %s: got exit code %d, %q and %q, want %q", name, code, stdout, stderr, want)
		}
	}
}

func TestWhyExplainsFreeLocksThatBlockRedisClients(t *testing.T) {
	tier.System(t)
	t.Parallel()
	cluster := clitest.StartCluster(t, 1)
	endpoint := cluster.Endpoints()[0]
	c := clitest.NewClient(t, endpoint)
	for _, name := range []string{"db2/report", "db2/report2", "db2/old/report", "mutex:report"} {
		put := client.KeyUpdate{Name: name, Action: client.KeyPut, TTL: time.Hour}
		if _, err := c.UpdateKeys(t.Context(), put); err != nil {
			t.Fatal(err)
		}
	}
	clitest.MustLock(t, c, "db3/report")
	clitest.MustLock(t, c, "busy", client.Slots(2))
	runAgainst(t, endpoint, "slots", "idle", "3")
	for line, want := range map[string]string{
		"why report":         "Run:\n  lockd why db2/report\n  lockd why mutex:report\n",
		"why idle":           "run:\n  lockd slots idle reset\n",
		"why idle --slots 3": "would be granted now\n",
		"why busy":           "held.\n",
	} {
		stdout, stderr, code := runAgainst(t, endpoint, strings.Fields(line)...)
		if code != 0 || !strings.HasSuffix(stdout, want) {
			t.Errorf("%s: got exit code %d, %q and %q, want the suffix %q", line, code, stdout, stderr, want)
		}
	}
}

func TestWhyReportsClientThatMayWaitForItself(t *testing.T) {
	const exclusive, shared, slot = client.ModeExclusive, client.ModeShared, client.ModeSlot
	own, other := sampleHolder().Session, client.SessionID{9}
	for name, test := range map[string]struct {
		mode     client.Mode
		waiters  []client.Waiter
		coHolder bool
		want     bool
	}{
		"nested":          {exclusive, []client.Waiter{{Session: other}, {Session: own}}, false, true},
		"another client":  {exclusive, []client.Waiter{{Session: other}}, false, false},
		"earlier request": {exclusive, []client.Waiter{{Session: own, Since: time.Hour}}, false, false},
		"upgrade":         {shared, []client.Waiter{{Session: own, Mode: exclusive}}, true, true},
		"second reader":   {shared, []client.Waiter{{Session: own, Mode: shared}}, false, false},
		"behind a writer": {shared, []client.Waiter{{Mode: exclusive}, {Session: own, Mode: shared}}, false, true},
		"all slots":       {slot, []client.Waiter{{Session: own, Mode: slot}}, false, true},
		"some slots":      {slot, []client.Waiter{{Session: own, Mode: slot}}, true, false},
	} {
		e := explanationWith(sampleHolder())
		e.Lock.Holders[0].Mode, e.Lock.Waiters = test.mode, test.waiters
		if test.coHolder {
			e.Lock.Holders = append(e.Lock.Holders, client.Holder{Session: other, Mode: test.mode})
		}
		for _, e.Obstacle = range []client.Obstacle{client.ObstacleHeld, client.ObstacleQueue} {
			out := mustCapture(t, false, func(c *cmdContext) error { return c.printExplanation(e, jobRow{}, noShard) })
			if strings.Contains(out, "itself") != test.want {
				t.Errorf("%s: want the diagnosis: %t, got:\n%s", name, test.want, out)
			}
		}
	}
}
