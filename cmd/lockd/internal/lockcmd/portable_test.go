package lockcmd

import (
	"context"
	"encoding/json"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// The tests in this file run on every system, including Windows.

// awaitGrant waits for the lock "a".
func awaitGrant(t *testing.T, c *client.Client) *client.Lock {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), clitest.Timeout)
	defer cancel()
	l, err := c.Lock(ctx, "a")
	if err != nil {
		t.Fatal(err)
	}
	return l
}

// TestTreeExitsBeforeNextGrant checks a worker whose parent is running, and one whose parent has
// exited.
func TestTreeExitsBeforeNextGrant(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, test := range []struct{ command, action, end string }{
		{"lock", "supervise", "broken"},
		{"lock", "supervise", "lost"},
		{"lock", "supervise", "killed"},
		{"lock", "abandon", "broken"},
		{"lock", "abandon", "lost"},
		{"lock", "abandon", "killed"},
		{"elect", "supervise", "broken"},
	} {
		t.Run(test.command+"/"+test.action+"/"+test.end, func(t *testing.T) {
			t.Parallel()
			proxy, endpoint := clitest.StartProxiedServer(t)
			c := clitest.NewClient(t, endpoint)
			p := clitest.NewProcess(t, proxy.Addr().String(), test.command, "a", "--ttl", clitest.ShortTTL,
				"--until-last="+strconv.FormatBool(test.action == "abandon"))
			if test.command == "elect" {
				p.Args = append(p.Args, "--once")
			}
			w := startWorker(t, p, test.action)
			if test.action == "abandon" {
				p.WaitForLog("holding the lock until these processes exit")
			}
			switch test.end {
			case "broken":
				clitest.BreakHolder(t, c, "a", client.BreakOptions{Reason: "test", Grace: 5 * time.Second})
			case "lost":
				proxy.Partition()
			case "killed":
				p.Signal(os.Kill)
			}
			awaitGrant(t, c)
			if w.isRunning(t) {
				t.Fatalf("the worker is running under the next holder; stderr: %s", p.ErrBuf.String())
			}
			proxy.Heal()
			if code := p.ExitCode(); test.end != "killed" && code != exit.LockLost {
				t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.LockLost, p.ErrBuf.String())
			}
		})
	}
}

func TestUntilLastWaitsForSurvivor(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	p := clitest.NewProcess(t, endpoint, "lock", "a", "--until-last")
	w := startWorker(t, p, "abandon")
	p.WaitForLog(`holding the lock until these processes exit: \S.* \([1-9]`)
	if _, holders := clitest.LockCounts(t, c, "a"); holders != 1 || !w.isRunning(t) {
		t.Errorf("got %d holders, want 1 and a running worker; stderr: %s", holders, p.ErrBuf.String())
	}
	_ = w.Close()
	if code := p.ExitCode(); code != abandonCode {
		t.Errorf("got exit code %d (want %d), stderr: %s", code, abandonCode, p.ErrBuf.String())
	}
	clitest.MustLock(t, c, "a")
}

func TestSurvivorOfFailedCommandIsStopped(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	for _, command := range []string{"lock a", "elect a --service"} {
		silent := clitest.NewProxy(t).Addr().String() // the worker waits for input from this address
		args := append(strings.Fields(command), "--stop-time", "50ms", "--", helperScript(t), "abandon", silent)
		// Run returns only when the worker has exited too, because it has the output open.
		if _, stderr, code := clitest.Run(t, endpoint, args...); code != abandonCode {
			t.Errorf("%s: got exit code %d (want %d), stderr: %s", command, code, abandonCode, stderr)
		}
	}
}

func TestExitCodeIsPassedOn(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	codes := []int{0, 1, 255}
	if runtime.GOOS == "windows" {
		codes = append(codes, 3010) // exit codes have 32 bits
	}
	for _, command := range [][]string{{os.Args[0], helperArg}, {helperScript(t)}} {
		for _, want := range codes {
			args := slices.Concat([]string{"lock", "a", "--"}, command, []string{"exit", strconv.Itoa(want)})
			if _, stderr, code := clitest.Run(t, endpoint, args...); code != want {
				t.Errorf("%s: got exit code %d (want %d), stderr: %s", command[0], code, want, stderr)
			}
		}
	}
	for command, want := range map[string]int{
		"no-such-program": exit.NotFound,
		clitest.WriteFile(t, "corrupt.exe", "\x00"): exit.NotExecutable,
	} {
		if _, stderr, code := clitest.Run(t, endpoint, "lock", "a", "--", command); code != want {
			t.Errorf("%s: got exit code %d (want %d), stderr: %s", command, code, want, stderr)
		}
	}
}

// The following arguments contain characters that are special for a shell.
var (
	quotableArgs = []string{
		"", "plain", "a b", "page=1&other", "a|b", "a>b", "<a", "^1.2", "a^^b", "(a)", "a,b;c", "!PATH!", "$HOME",
		`C:\a b\`, `{"a":1}`, `say "a b"`, "größe",
	}
	percentArgs = []string{"100%", "%PATH%", "%1", "a%20b%20c"}
	// unquotableArgs cannot be passed to a batch file.
	unquotableArgs = []string{"a\nb", "a\r\nb", `5"`, `"&other"`, `a\"|b"`}
)

// checkArgs checks that a helper receives the given arguments through a command.
func checkArgs(t *testing.T, want []string, command ...string) {
	t.Helper()
	args := slices.Concat([]string{"lock", "a", "--"}, command, []string{"print"}, want)
	stdout, stderr, code := clitest.Run(t, clitest.StartServer(t), args...)
	var got []string
	if err := json.Unmarshal([]byte(stdout), &got); err != nil || code != 0 || !slices.Equal(got, want) {
		t.Errorf("got exit code %d and %s, want 0 and %q; stderr: %s", code, stdout, want, stderr)
	}
}

func TestProgramArgumentsStayText(t *testing.T) {
	tier.System(t)
	t.Parallel()
	checkArgs(t, slices.Concat(quotableArgs, percentArgs, unquotableArgs), os.Args[0], helperArg)
}

func TestScriptArgumentsStayText(t *testing.T) {
	tier.System(t)
	t.Parallel()
	checkArgs(t, quotableArgs, helperScript(t))
}
