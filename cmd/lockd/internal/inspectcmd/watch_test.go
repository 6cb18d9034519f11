//go:build unix

package inspectcmd

import (
	"strconv"
	"strings"
	"syscall"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestWatchCommand checks the same events as text, as JSON, and in the environment of a command.
func TestWatchCommand(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	c := clitest.NewClient(t, endpoint)
	oldLock := clitest.MustLock(t, c, "jobs/old")
	textWatch := clitest.NewProcess(t, endpoint, "watch", "--prefix", "jobs/", "--current").Start()
	jsonWatch := clitest.NewProcess(t, endpoint, "watch", "jobs/new", "--current", "-o", "json").Start()
	commandWatch := clitest.NewProcess(t, endpoint, "watch", "jobs/new", "--current", "--", "sh", "-c",
		`echo "$LOCKD_EVENT $LOCKD_EVENT_NAME $LOCKD_EVENT_TOKEN $LOCKD_EVENT_IDENTITY `+
			`$LOCKD_EVENT_HOW $LOCKD_EVENT_VALUE"; test "$LOCKD_EVENT" != ended`).Start()
	clitest.WaitFor(t, "the watches to start", func() bool {
		return strings.Contains(textWatch.OutBuf.String(), "jobs/old") &&
			strings.Contains(jsonWatch.OutBuf.String(), "current") &&
			strings.Contains(commandWatch.OutBuf.String(), "current")
	})
	l := clitest.MustLock(t, c, "jobs/new", client.Value([]byte("a\x1b[31mb")))
	if err := l.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	oldToken, token := strconv.FormatUint(oldLock.Token(), 10), strconv.FormatUint(l.Token(), 10)
	clitest.WaitFor(t, "the watches to report the release", func() bool {
		return strings.Contains(textWatch.OutBuf.String(), "released") &&
			strings.Contains(jsonWatch.OutBuf.String(), "released") &&
			strings.Contains(commandWatch.OutBuf.String(), "released") &&
			strings.Contains(commandWatch.ErrBuf.String(), "failed")
	})
	for name, lines := range map[string][2][]string{
		"text": {strings.Split(textWatch.OutBuf.String(), "\n"), {
			"jobs/old  held by the-test on ", ", token " + oldToken,
			"jobs/new  granted to the-test on ", ", token " + token,
			"jobs/new  released: the-test on ", ", held for ",
		}},
		"JSON": {strings.Split(jsonWatch.OutBuf.String(), "\n"), {
			`"event":"resync"`, `"event":"current"`, `"event":"granted","name":"jobs/new"`, `"identity":"the-test"`,
			`"token":` + token, `"event":"ended"`,
			`"how":"released"`,
		}},
		"command": {
			strings.Split(commandWatch.OutBuf.String(), "\n"), {"resync ", "current ", "granted jobs/new " + token +
				" the-test  a\x1b[31mb", "ended jobs/new " + token + " the-test released"},
		},
	} {
		rest := strings.Join(lines[0], "\n")
		for _, want := range lines[1] {
			_, after, ok := strings.Cut(rest, want)
			if !ok {
				t.Errorf("%s: %q is missing or out of order in:\n%s", name, want, strings.Join(lines[0], "\n"))
				break
			}
			rest = after
		}
	}
	wantText := `lockd: the command failed for event "ended" of jobs/new: exit status 1`
	if !strings.Contains(commandWatch.ErrBuf.String(), wantText) {
		t.Errorf("got stderr %q, want it to contain %q", commandWatch.ErrBuf.String(), wantText)
	}
	textWatch.Signal(syscall.SIGTERM)
	if code := textWatch.ExitCode(); code != exit.SignalBase+int(syscall.SIGTERM) || textWatch.ErrBuf.String() != "" {
		t.Errorf("after SIGTERM: got exit code %d and stderr %q, want 143 and no output",
			code, textWatch.ErrBuf.String())
	}
}

func TestFollowLeader(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	c := clitest.NewClient(t, endpoint)
	leaderWatch := clitest.NewProcess(t, endpoint, "leader", "scheduler", "--follow").Start()
	clitest.WaitFor(t, "the initial empty line", func() bool { return leaderWatch.OutBuf.String() == "\n" })
	for _, value := range []string{"", "b:80"} {
		l, err := c.Campaign(t.Context(), "scheduler", []byte(value))
		if err == nil {
			err = l.Resign(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	const want = "\nthe-test\n\nb:80\n\n"
	clitest.WaitFor(t, "all leader changes", func() bool { return len(leaderWatch.OutBuf.String()) >= len(want) })
	if got := leaderWatch.OutBuf.String(); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// TestWatchErrors checks that watch rejects invalid arguments and does not wait forever for an
// unresponsive node.
func TestWatchErrors(t *testing.T) {
	tier.System(t)
	t.Parallel()
	unresponsiveNode := clitest.NewProxy(t) // listens but never accepts
	for args, want := range map[string]string{
		"watch a b":                       `unexpected argument "b"`,
		"watch --after 5":                 `invalid revision "5" for --after`,
		"watch a -- no-such-command-here": "no-such-command-here: command not found",
		"watch a":                         "accepts connections but does not respond",
	} {
		words := append([]string{"-e", unresponsiveNode.Addr().String(), "--timeout", "100ms"}, strings.Fields(args)...)
		if _, stderr, code := runInProcess(t, words...); code == 0 || !strings.Contains(stderr, want) {
			t.Errorf("%s: got exit code %d, stderr: %s; want an error with %q", args, code, stderr, want)
		}
	}
}

func TestFormatEventShowsOriginAndOperator(t *testing.T) {
	e := client.Event{
		Kind: client.EventGranted, Name: "x", Identity: "job", Token: 7,
		Mode: client.ModeExclusive, Origin: client.Origin{Program: "sh", Account: "team"},
	}
	if got, want := formatEvent(e, nil), "x  granted to job, token 7; program sh; account team"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
	e.Kind, e.How, e.By, e.ByAccount, e.Reason = client.EventEnded, client.EndBroken, "ann", "ops", "stuck"
	if got, want := formatEvent(e, nil), "; by ann (authenticated as ops): stuck"; !strings.HasSuffix(got, want) {
		t.Errorf("got %q, want the suffix %q", got, want)
	}
}
