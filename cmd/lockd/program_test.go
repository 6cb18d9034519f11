package main

import (
	"bytes"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/buildinfo"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestFlagsInAnyPosition checks that flags may follow positional arguments. Package cli alone would
// stop parsing flags at the first argument.
func TestFlagsInAnyPosition(t *testing.T) {
	app := newProgram(nil, io.Discard, io.Discard).App()
	for _, test := range []struct{ args, want string }{
		{"ls", "lockd ls --"},
		{"ls -o json", "lockd --output=json ls --"},
		{"-o json ls jobs/", "lockd --output=json ls -- jobs/"},
		{"ls jobs/ --stale -o=json", "lockd --output=json ls --stale=true -- jobs/"},
		{"lock a --ttl 5s -- cmd", "lockd lock --ttl=5s -- a -- cmd"},
		{"lock --ttl 5s a -- sh -c ls", "lockd lock --ttl=5s -- a -- sh -c ls"},
		{"lock --ttl 5s -- a cmd", "lockd lock --ttl=5s -- -- a cmd"},
		{
			"lock a -n -E 0 -v -- cmd -n --help",
			"lockd --verbose=true lock --try=true --conflict-exit-code=0 -- a -- cmd -n --help",
		},
		{"lock a -c x=y", "lockd lock --command=x=y -- a"},
		{"lock a -w -5s", "lockd lock --wait=-5s -- a"},
		{"lock a -w 10 --ttl=2.5 --slots 3", "lockd lock --wait=10s --ttl=2.5s --slots=3 -- a"},
		{"lease renew ref --ttl 2h -e n1", "lockd --endpoints=n1 lease renew --ttl=2h -- ref"},
		{"lock a -w 2weeks --slots 1k --try=no", "lockd lock --wait=336h --slots=1000 --try=false -- a"},
		{"lock a --slots 0x10 -E 010", "lockd lock --slots=0x10 --conflict-exit-code=010 -- a"},
		{"lock - -- cmd", "lockd lock -- - -- cmd"},
		{"lock help -- x", "lockd lock -- help -- x"},
	} {
		line, err := cmdline.Parse(app, strings.Fields(test.args))
		if err != nil {
			t.Errorf("%s: %v", test.args, err)
			continue
		}
		if diff := cmp.Diff(test.want, strings.Join(line.Normalize(), " ")); diff != "" {
			t.Errorf("%s: normalized arguments (-want +got):\n%s", test.args, diff)
		}
	}
}

// TestUsageErrors checks that a usage error exits with 2, writes nothing to standard output, and
// prints the error with a pointer to the help instead of the full help text.
func TestUsageErrors(t *testing.T) {
	for _, test := range []struct{ args, wantText, hint string }{
		{"lok", `unknown command "lok"; did you mean lock?`, "lockd help"},
		{"help lokc", `unknown command "lokc"; did you mean lock?`, "lockd help"},
		{
			"lock a --ttl 1h", "invalid --ttl 1h: must be between 1s and 10m (the TTL is renewed while lockd runs)",
			"lockd help lock",
		},
		{"frobnicate", `unknown command "frobnicate"`, "lockd help"},
		{"lease acqire x", `unknown command "acqire"; did you mean acquire?`, "lockd help lease"},
		{"lease", "missing command: use acquire, renew, set-value, release, take or show", "lockd help lease"},
		{"lock a --trry -- x", "unknown flag --trry; did you mean --try?", "lockd help lock"},
		{"lock a --ouptut json", "unknown flag --ouptut; did you mean --output?", "lockd help lock"},
		{"lock a --ttl", "missing value for --ttl", "lockd help lock"},
		{"lock a --ttl -- x", "missing value for --ttl", "lockd help lock"},
		{
			"lock a --ttl soon -- x", `invalid duration "soon" for --ttl (use e.g. 500ms, 10s, 24h or 7d)`,
			"lockd help lock",
		},
		{
			"lock a --slots 1.5", `invalid number "1.5" for --slots (use a whole number, e.g. 3, 10000 or 10k)`,
			"lockd help lock",
		},
		{"lock a --try=maybe", `invalid boolean "maybe" for --try (use true or false)`, "lockd help lock"},
		{"lock", "missing lock name before --", "lockd help lock"},
		{"lock -- x", "missing lock name before --", "lockd help lock"},
		{"lock a --", "missing command after --", "lockd help lock"},
		{
			"lock a b -- x", `unexpected argument "b": put the command after --, or use --all for several locks`,
			"lockd help lock",
		},
		{"lock a ls -l", `unexpected argument "ls": put the command after --`, "lockd help lock"},
		{"lock a sort -u", `unexpected argument "sort": put the command after --`, "lockd help lock"},
		{"elect a wc -w x", `unexpected argument "wc": put the command after --`, "lockd help elect"},
		{"watch a ls -l", `unexpected argument "ls": put the command after --`, "lockd help watch"},
		{"lock a b --trry --all", "unknown flag --trry; did you mean --try?", "lockd help lock"},
		{"lock a b --trry -- x", "unknown flag --trry; did you mean --try?", "lockd help lock"},
		{"slots a 2 -l", "unknown flag -l", "lockd help slots"},
		{"ls a --prefix b", "PREFIX and --prefix cannot be combined", "lockd help ls"},
		{"lock a -c x -- y", "-c STRING and -- COMMAND are mutually exclusive", "lockd help lock"},
		{"lock a --try --wait 1s -- x", "--try and --wait are mutually exclusive", "lockd help lock"},
		{"lock a --shared --slots 3", "--shared and --slots are mutually exclusive", "lockd help lock"},
		{"lock a --slots 0", "invalid --slots 0: must be at least 1", "lockd help lock"},
		{"lock a -E 256", "invalid --conflict-exit-code 256: must be between 0 and 255", "lockd help lock"},
		{
			"lock a --ttl 4s --stop-time 3s", "invalid --stop-time 3s: must be at most half of --ttl or --grace (4s)",
			"lockd help lock",
		},
		{
			"lock a --at-least 5s",
			"--at-least requires a COMMAND; to hold a lock for a fixed time, use lockd lease acquire",
			"lockd help lock",
		},
		{"lock a --at-least 0 -- x", "invalid --at-least 0s: must be between 1s and 720h", "lockd help lock"},
		{"lock a —try -- x", `"—try" starts with a typographic dash; use --try`, "lockd help lock"},
		{"lock a — x", `"—" starts with a typographic dash; use --`, "lockd help lock"},
		{"ls a b", `unexpected argument "b"`, "lockd help ls"},
		{"ls a -", `unexpected argument "-"`, "lockd help ls"},
		{"ls a -- -b", `unexpected argument "-b"`, "lockd help ls"},
		{"ls -o yaml", `invalid output format "yaml" (use table or json)`, "lockd help ls"},
		{"--prefer voters ls", `invalid --prefer "voters" (use leader or learners)`, "lockd help ls"},
		{"show", "missing NAME", "lockd help show"},
		{"check-token a x", `invalid token "x": must be a number`, "lockd help check-token"},
		{
			"lease renew nonsense", `invalid: a lease reference is ID.TOKEN.NAME, as returned with the lease`,
			"lockd help lease renew",
		},
		{"session show 12", `invalid session ID "12": must be 32 hexadecimal digits`, "lockd help session show"},
		{"completion tcsh", `unsupported shell "tcsh" (use bash, zsh or fish)`, "lockd help completion"},
		{"bench --clients 0", "invalid --clients 0: must be between 1 and 10000", "lockd help bench"},
	} {
		stdout, stderr, code := runInProcess(t, strings.Fields(test.args)...)
		want := "lockd: " + test.wantText + "\n       see: " + test.hint + "\n"
		if code != exit.Usage || stdout != "" || stderr != want {
			t.Errorf("%s: got exit code %d, stdout %q, stderr:\n%swant exit code 2, no stdout, stderr:\n%s",
				test.args, code, stdout, stderr, want)
		}
	}
}

func TestInvalidEnvironmentVariable(t *testing.T) {
	t.Setenv("LOCKD_TIMEOUT", "soon")
	_, stderr, code := runInProcess(t, "ls")
	if code != exit.Usage || !strings.Contains(stderr, "LOCKD_TIMEOUT") || !strings.Contains(stderr, "soon") {
		t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.Usage, stderr)
	}
}

// TestUnrunnableCommand checks that the command is validated even if the cluster is unreachable.
func TestUnrunnableCommand(t *testing.T) {
	tier.System(t)
	endpoint := clitest.ClosedAddress(t)
	for _, test := range []struct {
		command  string
		code     int
		wantText string
	}{
		{"no-such-command-here", exit.NotFound, "no-such-command-here: command not found"},
		{"./no/such/file", exit.NotFound, "./no/such/file: command not found"},
		{
			"a | b", exit.NotFound,
			"a | b: command not found\n       lockd uses no shell after --; for a shell command, use -c 'a | b'",
		},
		{"./main.go", exit.NotExecutable, "./main.go: cannot execute: permission denied"},
	} {
		_, stderr, code := runInProcess(t, "lock", "a", "-e", endpoint, "--timeout", "10ms", "--", test.command)
		if code != test.code || stderr != "lockd: "+test.wantText+"\n" {
			t.Errorf("%s: got exit code %d, want %d; stderr: %s", test.command, code, test.code, stderr)
		}
	}
}

// TestRepeatedFlags checks that the last value of a single-valued flag wins, so that the flags of a
// wrapper script can be overridden. The serve command also prints a warning.
func TestRepeatedFlags(t *testing.T) {
	stdout, stderr, code := runInProcess(t, "serve", "--check-config",
		"--name", "a", "--log-level", "warn", "--name", "b", "--log-level=warn")
	if code != 0 || !strings.Contains(stdout, "\nname: b #") ||
		stderr != "lockd: warning: --name was given more than once; using the last value\n" {
		t.Errorf("got exit code %d (want 0), output:\n%s%s", code, stderr, stdout)
	}
	_, stderr, code = runInProcess(t, "lock", "a", "-c", "first", "-c", "second")
	if code != exit.Usage || !strings.Contains(stderr, "--command may be given only once") {
		t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.Usage, stderr)
	}
	line, err := cmdline.Parse(newProgram(nil, io.Discard, io.Discard).App(),
		strings.Fields("-e n1 lock a --ttl 5s -e n2 --ttl 6s"))
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff("lockd --endpoints=n1 --endpoints=n2 lock --ttl=5s --ttl=6s -- a",
		strings.Join(line.Normalize(), " ")); diff != "" {
		t.Errorf("mismatch (-want +got):\n%s", diff)
	}
}

func TestVersionText(t *testing.T) {
	want := regexp.MustCompile(`^lockd v` + regexp.QuoteMeta(buildinfo.Number) +
		`(\+\S+)? \(.+\) commit \w+, formats 1\S*/1-\d+/1\S*\n$`)
	if stdout, stderr, _ := runInProcess(t, "--version"); !want.MatchString(stdout) {
		t.Errorf("got %q, want a match for %s; stderr: %s", stdout, want, stderr)
	}
}

// TestColors checks that colors are used only on a terminal, and never if NO_COLOR is set.
func TestColors(t *testing.T) {
	var b bytes.Buffer
	p := newProgram(nil, nil, &b)
	if p.ReportError(client.ErrForbidden); strings.Contains(b.String(), "\x1b") {
		t.Errorf("got escape sequences in non-terminal output: %q", b.String())
	}
	t.Setenv("NO_COLOR", "1")
	if output.UseColor(os.Stderr) {
		t.Error("UseColor() = true with NO_COLOR set")
	}
}
