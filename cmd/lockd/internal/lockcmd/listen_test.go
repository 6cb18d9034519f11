//go:build unix

package lockcmd

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

// checksPattern matches the URL that "--listen 0" prints, which must be on loopback.
const checksPattern = `and /ready on (http://127\.0\.0\.1:\d+)\n`

// slowToStop is a script that reports SIGTERM and keeps running.
const slowToStop = `trap 'echo stopping >&3' TERM; trap 'echo reloaded >&3' HUP; ` + clitest.LoopForever

func requestStatus(t *testing.T, method, url string) int {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	response, err := new(http.Transport).RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	_ = response.Body.Close()
	return response.StatusCode
}

func wantStatus(t *testing.T, url string, want int) {
	t.Helper()
	for _, method := range []string{http.MethodGet, http.MethodHead, http.MethodOptions} {
		if got := requestStatus(t, method, url); got != want {
			t.Errorf("%s %s: got status %d, want %d", method, url, got, want)
		}
	}
}

func waitForSuccess(t *testing.T, url string) {
	t.Helper()
	clitest.WaitFor(t, url+" to succeed",
		func() bool { return requestStatus(t, http.MethodGet, url) == http.StatusOK })
}

// A listeningCandidate is a process of "lockd elect a --listen".
type listeningCandidate struct {
	*clitest.Process
	lines         <-chan string
	leader, ready string // URLs
}

// startListening starts a candidate, which has no command if script is empty.
func startListening(t *testing.T, endpoint, script string, flags ...string) listeningCandidate {
	t.Helper()
	args := append([]string{"elect", "a", "--listen", "0"}, flags...)
	if script != "" {
		args = append(args, "--", "sh", "-c", clitest.OpenPipe+script)
	}
	c := listeningCandidate{Process: clitest.NewProcess(t, endpoint, args...)}
	c.lines = c.WithPipe()
	url := c.Start().WaitForLog(checksPattern)
	c.leader, c.ready = url+"/leader", url+"/ready"
	return c
}

func TestIsolatedLeaderFailsCheckBeforeSuccessorStarts(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, script := range map[string]string{"command": slowToStop, "no command": ""} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			proxy, endpoint := clitest.StartProxiedServer(t)
			first := startListening(t, proxy.Addr().String(), script, "--ttl", clitest.ShortTTL)
			waitForSuccess(t, first.leader)
			if script != "" {
				clitest.ExpectLine(t, first.lines, "ready")
			}
			second := startListening(t, endpoint, clitest.LoopForever)
			waitForSuccess(t, second.ready)
			wantStatus(t, second.leader, http.StatusServiceUnavailable)

			proxy.Partition()
			if script != "" {
				clitest.ExpectLine(t, first.lines, "stopping")
				wantStatus(t, first.leader, http.StatusServiceUnavailable)
			}
			clitest.ExpectLine(t, second.lines, "ready")
			wantStatus(t, first.leader, http.StatusServiceUnavailable)
			wantStatus(t, first.ready, http.StatusServiceUnavailable)
			waitForSuccess(t, second.leader)

			proxy.Heal()
			waitForSuccess(t, first.ready)
			wantStatus(t, first.leader, http.StatusServiceUnavailable)
			second.Signal(syscall.SIGTERM)
			waitForSuccess(t, first.leader)
		})
	}
}

// frozenHold is a hold whose timers never fire, as in a process that has just been resumed.
type frozenHold struct{ validUntil time.Time }

func (frozenHold) Context() context.Context { return context.Background() }
func (frozenHold) Err() error               { return nil }
func (h frozenHold) ValidUntil() time.Time  { return h.validUntil }

func TestLeaderCheckReadsClockOnEveryRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var r role
		hold := frozenHold{time.Now().Add(15 * time.Second)}
		defer r.lead(leadership{hold: hold, margin: 5 * time.Second, isActive: func() bool { return true }})()
		for _, want := range []int{http.StatusOK, http.StatusServiceUnavailable, http.StatusServiceUnavailable} {
			response := httptest.NewRecorder()
			r.handler().ServeHTTP(response, httptest.NewRequest(http.MethodGet, "/leader", nil))
			if response.Code != want {
				t.Errorf("%v before the deadline: got status %d, want %d",
					time.Until(hold.validUntil), response.Code, want)
			}
			time.Sleep(10 * time.Second)
		}
	})
}

func TestLeaderCheckFailsWhileCommandStops(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, cause := range []string{"signal", "break", "yield"} {
		t.Run(cause, func(t *testing.T) {
			t.Parallel()
			endpoint, c := clitest.StartServerAndClient(t)
			p := startListening(t, endpoint, slowToStop, "--yield-after", "1ms")
			clitest.ExpectLine(t, p.lines, "ready")
			waitForSuccess(t, p.leader)
			p.Signal(syscall.SIGHUP)
			clitest.ExpectLine(t, p.lines, "reloaded")
			wantStatus(t, p.leader, http.StatusOK)
			before, err := c.Leader(t.Context(), "a")
			if err != nil {
				t.Fatal(err)
			}
			switch cause {
			case "signal":
				p.Signal(syscall.SIGTERM)
			case "break":
				clitest.BreakHolder(t, c, "a", client.BreakOptions{Grace: time.Hour})
			case "yield":
				startListening(t, endpoint, "", "--priority", "9")
			}
			clitest.ExpectLine(t, p.lines, "stopping")
			wantStatus(t, p.leader, http.StatusServiceUnavailable)
			if after, err := c.Leader(t.Context(), "a"); err != nil || after.Token != before.Token {
				t.Errorf("Leader() = %+v, %v; want the token %d to be held", after, err, before.Token)
			}
		})
	}
}

// wantStatusAfterExit checks /leader while only a background process of the command is left.
func wantStatusAfterExit(t *testing.T, flag string, want int) {
	t.Helper()
	p := startListening(t, clitest.StartServer(t), "sleep 1000 &", flag)
	p.WaitForLog("the command exited; holding the lock")
	wantStatus(t, p.leader, want)
}

func TestLeaderCheckSucceedsUntilLastProcess(t *testing.T) {
	tier.System(t)
	t.Parallel()
	wantStatusAfterExit(t, "--until-last", http.StatusOK)
}

func TestCandidateWithoutClusterIsNotReady(t *testing.T) {
	tier.System(t)
	t.Parallel()
	p := startListening(t, clitest.ClosedAddress(t), clitest.LoopForever, "--service")
	wantStatus(t, p.ready, http.StatusServiceUnavailable)
	wantStatus(t, p.leader, http.StatusServiceUnavailable)
}

func TestUnusableListenAddressFailsBeforeConnecting(t *testing.T) {
	tier.System(t)
	t.Parallel()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	for _, test := range []struct {
		address, message string
		code             int
	}{
		{l.Addr().String(), "choose another port", exit.Failure},
		{"99999", "use a port up to 65535", exit.Usage},
		{"https://127.0.0.1:0", "plain HTTP", exit.Usage},
	} {
		_, stderr, code := clitest.Run(t, clitest.ClosedAddress(t),
			"elect", "a", "--listen", test.address, "--", "true")
		if code != test.code || !strings.Contains(stderr, "--listen: ") || !strings.Contains(stderr, test.message) {
			t.Errorf("%s: got exit code %d, stderr: %s; want %d and %q",
				test.address, code, stderr, test.code, test.message)
		}
	}
}
