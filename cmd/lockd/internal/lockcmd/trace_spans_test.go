//go:build unix

package lockcmd

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/observability/telemetry/otlptest"
	"github.com/lockd/lockd/internal/test/tier"
)

// withCollector makes p export its spans to a new receiver.
func withCollector(t *testing.T, p *clitest.Process, vars ...string) *otlptest.Receiver {
	r := otlptest.Start(t)
	p.WithTelemetryEnv(append(vars, "OTEL_EXPORTER_OTLP_ENDPOINT="+r.HTTP, "OTEL_EXPORTER_OTLP_TIMEOUT=3000")...)
	return r
}

// TestTraceIsExportedOnEveryExit checks the status of each span for each way in which lockd lock
// and lockd elect can end.
func TestTraceIsExportedOnEveryExit(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	const unset, failed = "UNSET", "ERROR"
	type scene struct {
		*clitest.Process
		t      *testing.T
		client *client.Client
		proxy  *clitest.Proxy
	}
	terminate := func(s scene) { s.Signal(syscall.SIGTERM) }
	for _, test := range []struct {
		name, args, script string
		held               bool        // another client holds the lock
		act                func(scene) // called once the request is queued or the command runs
		code               int
		message            string            // part of the root span's status; "" means no error
		children           map[string]string // status by span name; "" accepts any status
	}{
		{
			name: "success", args: "elect a", script: "true",
			children: map[string]string{"lockd.lock.wait": unset, "lockd.lock.hold": unset, "lockd.command": unset},
		},
		{
			name: "failure", args: "lock a", script: "exit 3", code: 3, message: "exit code 3",
			children: map[string]string{"lockd.lock.wait": unset, "lockd.lock.hold": failed, "lockd.command": failed},
		},
		{
			name: "timeout", args: "lock a --wait 50ms", script: "true", held: true,
			code: exit.NotAcquired, message: "timed out", children: map[string]string{"lockd.lock.wait": ""},
		},
		{
			name: "skipped", args: "lock a --try -E 0", script: "true", held: true,
			children: map[string]string{"lockd.lock.wait": unset},
		},
		{
			name: "signal while waiting", args: "lock a", script: "true", held: true, act: terminate,
			code: 143, message: "terminated", children: map[string]string{"lockd.lock.wait": failed},
		},
		{
			name: "signal while running", args: "lock a", script: clitest.LoopForever, act: terminate,
			code: 143, message: "exit code 143",
			children: map[string]string{"lockd.lock.wait": unset, "lockd.lock.hold": failed, "lockd.command": failed},
		},
		{
			name: "broken", args: "lock a", script: clitest.LoopForever, code: exit.LockLost, message: "maintenance",
			act: func(s scene) {
				clitest.BreakHolder(s.t, s.client, "a",
					client.BreakOptions{Reason: "maintenance", Grace: clitest.Timeout})
			},
			children: map[string]string{"lockd.lock.wait": unset, "lockd.lock.hold": failed, "lockd.command": failed},
		},
		{
			name: "lost", args: "lock a --ttl " + clitest.ShortTTL, script: clitest.LoopForever,
			code: exit.LockLost, message: `lost "a"`,
			act:      func(s scene) { s.proxy.Partition() },
			children: map[string]string{"lockd.lock.wait": unset, "lockd.lock.hold": "", "lockd.command": failed},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			proxy, endpoint := clitest.StartProxiedServer(t)
			c := clitest.NewClient(t, endpoint)
			if test.held {
				clitest.MustLock(t, c, "a")
			}
			args := append(strings.Fields(test.args), "-c", clitest.OpenPipe+test.script+" # secret")
			p := clitest.NewProcess(t, proxy.Addr().String(), args...)
			receiver, lines := withCollector(t, p), p.WithPipe()
			p.Start()
			shownTraceID := ""
			if test.act != nil {
				if test.held {
					clitest.WaitFor(t, "the request to be queued",
						func() bool { w, _ := clitest.LockCounts(t, c, "a"); return w == 1 })
				} else {
					clitest.ExpectLine(t, lines, "ready")
				}
				shownTraceID = newestTraceID(t, c, "a")
				test.act(scene{p, t, c, proxy})
			}
			if code := p.ExitCode(); code != test.code {
				t.Fatalf("got exit code %d (want %d), stderr: %s", code, test.code, p.ErrBuf.String())
			}
			proxy.Heal()
			spans := receiver.Spans()
			root := clitest.FindSpan(t, spans, "lockd."+args[0], "")
			if (root.Status == failed) != (test.message != "") || !strings.Contains(root.StatusMessage, test.message) ||
				root.Attributes["process.exit.code"] != strconv.Itoa(test.code) {
				t.Errorf("got root span %+v, want status %q and exit code %d", root, test.message, test.code)
			}
			if test.act != nil && shownTraceID != root.TraceID {
				t.Errorf("the lock's metadata has trace ID %q, want %s", shownTraceID, root.TraceID)
			}
			if len(spans) != len(test.children)+1 || strings.Contains(fmt.Sprint(spans), "secret") {
				t.Errorf("got spans %+v, want the root and %v, without the command's arguments",
					spans, slices.Collect(maps.Keys(test.children)))
			}
			for _, span := range spans {
				if errorType := span.Attributes["error.type"]; (errorType != "") != (span.Status == failed) {
					t.Errorf("%s has status %s and error.type %q", span.Name, span.Status, errorType)
				}
			}
			for name, want := range test.children {
				parent := root
				if name == "lockd.command" {
					parent = clitest.FindSpan(t, spans, "lockd.lock.hold", root.ID)
				}
				if got := clitest.FindSpan(t, spans, name, parent.ID); want != "" && got.Status != want {
					t.Errorf("%s has status %s %q, want %s", name, got.Status, got.StatusMessage, want)
				}
			}
		})
	}
}

// newestTraceID returns the trace ID of a lock's first waiter, or of its holder if there is none.
func newestTraceID(t *testing.T, c *client.Client, name string) string {
	t.Helper()
	info, err := c.Get(t.Context(), name)
	if err != nil {
		t.Fatal(err)
	}
	if len(info.Waiters) > 0 {
		return info.Waiters[0].Origin.TraceID
	}
	return info.Holders[0].Origin.TraceID
}

// TestLockPassesTraceContext checks the TRACEPARENT and TRACESTATE that the command receives.
func TestLockPassesTraceContext(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	const (
		traceID  = "0af7651916cd43dd8448eb211c80319c"
		parentID = "b7ad6b7169203331"
		parent   = "TRACEPARENT=00-" + traceID + "-" + parentID
	)
	endpoint := clitest.StartServer(t)
	for _, test := range []struct {
		env, want string
		exported  bool
	}{
		{parent + "-01 TRACESTATE=k=v", `00-` + traceID + `-\w{16}-01\|k=v`, true},
		{parent + "-00", `00-` + traceID + `-\w{16}-00\|`, false},
		{
			parent + "-01 TRACESTATE=k=v OTEL_SDK_DISABLED=True",
			`00-` + traceID + `-` + parentID + `-01\|k=v`, false,
		},
		{"TRACEPARENT=junk TRACESTATE=k=v", `00-\w{32}-\w{16}-01\|`, true},
		{"OTEL_TRACES_SAMPLER=always_off", `00-\w{32}-\w{16}-00\|`, false},
		{"OTEL_TRACES_SAMPLER=traceidratio OTEL_TRACES_SAMPLER_ARG=0", `00-\w{32}-\w{16}-00\|`, false},
		{"OTEL_TRACES_EXPORTER=none", `\|`, false},
		{"OTEL_SDK_DISABLED=true", `\|`, false},
	} {
		p := clitest.NewProcess(t, endpoint, "lock", "a", "-c", `echo "$TRACEPARENT|$TRACESTATE"`)
		receiver := withCollector(t, p, strings.Fields(test.env)...)
		code := p.Start().ExitCode()
		stdout, stderr, spans := p.OutBuf.String(), p.ErrBuf.String(), receiver.Spans()
		if code != 0 || !regexp.MustCompile("^"+test.want+"\n$").MatchString(stdout) ||
			stderr != "" || (len(spans) > 0) != test.exported {
			t.Errorf("%s: got exit code %d, %d spans, stdout %q (want %s), stderr %q",
				test.env, code, len(spans), stdout, test.want, stderr)
		}
		if test.exported && strings.HasPrefix(test.env, parent) {
			clitest.FindSpan(t, spans, "lockd.lock", parentID)
		}
	}
}

// TestLockToleratesDeadCollector checks that a failed export is reported only on request, and that
// lockd does not retry a refused connection until the flush times out.
func TestLockToleratesDeadCollector(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	silent := clitest.NewProxy(t) // never started, so it does not respond
	closed := clitest.ClosedAddress(t)
	for _, test := range []struct{ addr, env, want string }{
		{silent.Addr().String(), "", "traces were not exported: no response from the collector within 500ms"},
		{silent.Addr().String(), "OTEL_EXPORTER_OTLP_TIMEOUT=20", "traces were not exported"},
		{closed, "OTEL_EXPORTER_OTLP_TIMEOUT=3000", "connection refused"},
		{closed, "OTEL_EXPORTER_OTLP_TIMEOUT=3000 OTEL_EXPORTER_OTLP_PROTOCOL=grpc", "connection refused"},
	} {
		for _, verbose := range []bool{false, true} {
			p := clitest.NewProcess(t, endpoint, "lock", "a", fmt.Sprint("--verbose=", verbose), "-c", "exit 3")
			p.WithTelemetryEnv(append(strings.Fields(test.env), "OTEL_EXPORTER_OTLP_ENDPOINT=http://"+test.addr)...)
			code := p.Start().ExitCode()
			if stderr := p.ErrBuf.String(); code != 3 || verbose && !strings.Contains(stderr, test.want) ||
				!verbose && stderr != "" {
				t.Errorf("%+v, verbose %t: got exit code %d (want 3), stderr: %s", test, verbose, code, stderr)
			}
		}
	}
}
