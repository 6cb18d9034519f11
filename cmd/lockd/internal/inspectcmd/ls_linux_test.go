package inspectcmd

import (
	"io"
	"regexp"
	"strings"
	"testing"
	"time"
	"unicode"

	"golang.org/x/sys/unix"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/test/tier"
)

// runOnTerminal runs lockd with its standard output on a terminal that has 80 columns.
func runOnTerminal(t *testing.T, endpoint string, args ...string) string {
	t.Helper()
	master, slave := clitest.OpenPTY(t)
	if err := unix.IoctlSetWinsize(int(slave.Fd()), unix.TIOCSWINSZ, &unix.Winsize{Col: 80, Row: 24}); err != nil {
		t.Fatal(err)
	}
	p := clitest.NewProcess(t, endpoint, args...)
	p.Stdout = slave
	if code := p.Start().ExitCode(); code != 0 {
		t.Fatalf("%q: got exit code %d: %s", args, code, p.ErrBuf.String())
	}
	if err := slave.Close(); err != nil {
		t.Fatal(err)
	}
	text, _ := io.ReadAll(master) // the read ends with EIO, because the slave is closed
	return strings.ReplaceAll(string(text), "\r\n", "\n")
}

// TestListingsFitTerminal checks the tables of "ls" and "session" for long and hostile client text,
// both on a terminal and in a pipe.
func TestListingsFitTerminal(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint, operator := clitest.StartServerAndClient(t)
	c, err := client.New(client.Config{
		Endpoints: []string{endpoint}, Identity: "first\u202e" + strings.Repeat("-", 80) + "last", Program: "lockd",
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close(t.Context()) }()
	l := clitest.MustLock(t, c, "jobs/\u202e"+strings.Repeat("x", 80)+"/nightly")
	clitest.MustLock(t, c, "pool", client.Slots(4))
	if _, err := c.TryLease(t.Context(), "lease", time.Hour); err != nil {
		t.Fatal(err)
	}
	clitest.BreakHolder(t, operator, "pool", client.BreakOptions{Grace: time.Hour})
	id := l.Session().ID().String()
	for _, test := range []struct{ args, onTerminal, inPipe string }{
		{
			"ls", `^NAME +HELD +WAITING +AGE +STATUS +HOLDER\njobs/.*ghtly +1 +0 +\S+s +connected +first.*last\n`,
			`^NAME +KIND +HELD +WAITING +TOKEN +AGE +STATUS +HOLDER\njobs/ x{80}/nightly +lock +1 +0 +\d+ `,
		},
		{"ls --search POO", `\npool +1/4 .* connected,breaking +first.*\n$`, `\npool +4 slots .* connected,breaking `},
		{"ls lease", `\nlease .* lease +first`, `\nlease .* lease +first`},
		{"ls lease --stale", `\nlease .* unknown +first`, `\nlease .* unknown +first`},
		{"ls --holder last", `\npool +first.* connected,breaking\n`, `^NAME +HOLDER +HOST +AGE +WAITING +STATUS\n`},
		{
			"session list", id + ` +first.*last +connected +lockd`,
			`^ID +CLIENT +TTL +LOG INDEX +STATUS +ACCOUNT +PROGRAM\n`,
		},
		{"session show " + id, "", `\nstatus   connected, .*\nprogram  lockd.*\n.*\nholds    "pool" for \S+ \(slot, `},
	} {
		check := func(text, pattern string) {
			isControl := func(r rune) bool { return r != '\n' && !unicode.IsGraphic(r) }
			if !regexp.MustCompile(pattern).MatchString(text) || strings.ContainsFunc(text, isControl) {
				t.Errorf("%s: got %q, want printable text that matches %s", test.args, text, pattern)
			}
		}
		stdout, _, _ := runAgainst(t, endpoint, strings.Fields(test.args)...)
		check(stdout, test.inPipe)
		if test.onTerminal != "" {
			stdout = runOnTerminal(t, endpoint, strings.Fields(test.args)...)
			check(stdout, test.onTerminal)
			clitest.CheckWidth(t, stdout)
		}
	}
}

func TestSessionTextIsInert(t *testing.T) {
	const text = "a\x1b[2J\nholds\u202e\u009b"
	locks := []client.SessionLock{{Names: []string{text}}}
	got := formatSession(client.SessionInfo{
		Identity: text, Host: text, Origin: client.Origin{Program: text, Account: text},
		Locks: &client.SessionLocks{Holds: locks, Waits: locks, More: true},
	})
	if strings.ContainsAny(got, "\x1b\u202e\u009b") || strings.Count(got, "\nholds") != 1 {
		t.Errorf("client text was not sanitized: %q", got)
	}
}

func TestLsHints(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	clitest.MustLock(t, c, "jobs/nightly")
	clitest.MustLock(t, c, "odd*name")
	for args, want := range map[string]string{
		"ls jobs/*":          `try the prefix "jobs/"`,
		"ls jobs/* -o json":  `try the prefix "jobs/"`,
		"ls *night*":         "use --search TEXT",
		"ls --search night*": "omit the wildcards",
		"ls night":           "", // a valid prefix must not cause output in a script
		"ls odd*":            "",
	} {
		_, stderr, code := runAgainst(t, endpoint, strings.Fields(args)...)
		if code != 0 || !strings.Contains(stderr, want) || want == "" && stderr != "" {
			t.Errorf("%s: got exit code %d and %q, want 0 and %q", args, code, stderr, want)
		}
	}
}

func TestLsSuggestsSearchOnTerminal(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	clitest.MustLock(t, c, "jobs/nightly")
	for args, want := range map[string]bool{
		"ls night": true, "ls night --holder no": false, "ls night --quiet": false, "ls missing": false,
	} {
		_, slave := clitest.OpenPTY(t)
		p := clitest.NewProcess(t, endpoint, strings.Fields(args)...)
		p.Stdout = slave
		code := p.Start().ExitCode()
		stderr := p.ErrBuf.String()
		if code != 0 || strings.Contains(stderr, `"jobs/nightly" contains it; try --search "night"`) != want {
			t.Errorf("%s: got exit code %d and %q, want 0 and a hint: %t", args, code, stderr, want)
		}
	}
}
