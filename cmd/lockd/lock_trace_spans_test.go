//go:build unix

package main

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/observability/telemetry/otlptest"
	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/lockd"
)

// withTelemetryEnv replaces the telemetry settings that p has inherited with vars.
func (p *process) withTelemetryEnv(vars ...string) *process {
	p.Env = append(slices.DeleteFunc(p.Env, func(v string) bool {
		return strings.HasPrefix(v, "OTEL_") || strings.HasPrefix(v, "TRACE")
	}), vars...)
	return p
}

// withCollector makes p export its spans to a new receiver.
func (p *process) withCollector(vars ...string) *otlptest.Receiver {
	r := otlptest.Start(p.t)
	p.withTelemetryEnv(append(vars, "OTEL_EXPORTER_OTLP_ENDPOINT="+r.HTTP, "OTEL_EXPORTER_OTLP_TIMEOUT=3000")...)
	return r
}

// findSpan returns the first span with the given name and parent ID.
func findSpan(t *testing.T, spans []otlptest.Span, name, parent string) otlptest.Span {
	t.Helper()
	i := slices.IndexFunc(spans, func(s otlptest.Span) bool { return s.Name == name && s.Parent == parent })
	if i < 0 {
		t.Fatalf("no span %s with parent %q in:\n%+v", name, parent, spans)
	}
	return spans[i]
}

// asScript makes p run a shell script in which the command lockd is the test binary.
func (p *process) asScript(script string) *process {
	p.t.Helper()
	dir := p.t.TempDir()
	wrapper := fmt.Sprintf("#!/bin/sh\n%s=1 exec '%s' \"$@\"\n", envRunMain, p.Path)
	// Another process writes the file. A descriptor in this process could leak into a concurrent
	// fork, and the script would then fail with ETXTBSY.
	install := exec.CommandContext(p.t.Context(), "sh", "-c", `cat >"$0" && chmod +x "$0"`, filepath.Join(dir, "lockd"))
	install.Stdin = strings.NewReader(wrapper)
	if err := install.Run(); err != nil {
		p.t.Fatal(err)
	}
	p.Path, p.Args = "/bin/sh", []string{"sh", "-ec", script}
	p.Env = append(p.Env, "PATH="+dir+":"+os.Getenv("PATH"))
	return p
}

// TestTracingRecipeOnMonitoringPage runs the commands in docs/monitoring.md with only the addresses
// changed, and compares the resulting trace with the example on that page.
func TestTracingRecipeOnMonitoringPage(t *testing.T) {
	skipIfShort(t)
	receiver := otlptest.Start(t)
	var scripts []string
	for _, block := range docgen.Blocks(t, docPath("monitoring.md"), "sh") {
		if before, after, ok := strings.Cut(block, "http://127.0.0.1:4318"); ok {
			scripts = append(scripts, before+receiver.HTTP+after)
		}
	}
	if len(scripts) != 2 {
		t.Fatalf("got recipe %q, want one block for the node and one for the command", scripts)
	}
	node, log := newServeProcess(t)
	serve := "exec lockd " + strings.Join(node.Args[1:], " ")
	node.withTelemetryEnv().asScript(strings.Replace(scripts[0], "lockd serve", serve, 1)).start()
	endpoint := fmt.Sprint(waitForLog(t, log, "serving")["client"])
	job := newProcess(t, endpoint).withTelemetryEnv().asScript(scripts[1]).start()
	if code := job.exitCode(); code != 0 || job.stderr.String() != "" {
		t.Fatalf("got exit code %d (want 0), stderr: %s", code, job.stderr.String())
	}
	node.signal(syscall.SIGTERM)
	node.exitCode()

	spans := receiver.Spans()
	root := findSpan(t, spans, "lockd.lock", "")
	nested := findSpan(t, spans, "lockd.lock", findSpan(t, spans, "lockd.command", root.ID).ID)
	want := fmt.Sprintf("00-%s-%s-01\n", root.TraceID, findSpan(t, spans, "lockd.command", nested.ID).ID)
	if got := job.stdout.String(); got != want {
		t.Errorf("got TRACEPARENT %q, want %q", got, want)
	}
	text := fmt.Sprintf("```text\ntrace %s\nstart ms  took ms\n%s```\n",
		root.TraceID, formatSpanTree(spans, root, root.Start, ""))
	docgen.Check(t, docPath("monitoring.md"), "trace", text, normalizeSpanTree)
}

// formatSpanTree returns one line for span and for each of its descendants.
func formatSpanTree(spans []otlptest.Span, span otlptest.Span, origin time.Time, indent string) string {
	line := fmt.Sprintf("%8.2f %8.2f  %-33s %-14s", span.Start.Sub(origin).Seconds()*1000,
		span.End.Sub(span.Start).Seconds()*1000, indent+span.Name, span.Resource["service.name"])
	for _, key := range []string{"lockd.lock.name", "lockd.outcome", "process.executable.name"} {
		if value, ok := span.Attributes[key]; ok {
			line += " " + value
		}
	}
	var text strings.Builder
	text.WriteString(strings.TrimRight(line, " ") + "\n")
	children := slices.DeleteFunc(slices.Clone(spans), func(s otlptest.Span) bool {
		return s.Parent != span.ID || s.TraceID != span.TraceID
	})
	slices.SortFunc(children, func(a, b otlptest.Span) int {
		return cmp.Or(a.Start.Compare(b.Start), a.End.Compare(b.End))
	})
	for _, child := range children {
		text.WriteString(formatSpanTree(spans, child, origin, indent+"  "))
	}
	return text.String()
}

var idsAndTimes = regexp.MustCompile(`[0-9a-f]{32}| *\d+\.\d\d`)

// normalizeSpanTree masks IDs and times. It also removes duplicate lines, because a request may be
// retried on a slow machine.
func normalizeSpanTree(text string) string {
	lines := strings.Split(idsAndTimes.ReplaceAllString(text, "*"), "\n")
	slices.Sort(lines)
	return strings.Join(slices.Compact(lines), "\n")
}

// TestTraceIsExportedOnEveryExit checks the status of each span for each way in which lockd lock
// and lockd elect can end.
func TestTraceIsExportedOnEveryExit(t *testing.T) {
	skipIfShort(t)
	const unset, failed = "UNSET", "ERROR"
	type scene struct {
		*process
		client *client.Client
		proxy  *partitionProxy
	}
	terminate := func(s scene) { s.signal(syscall.SIGTERM) }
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
			children: map[string]string{"lockd.lock.wait": unset, "lockd.lock.hold": unset, "lockd.command": failed},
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
			name: "signal while running", args: "lock a", script: loopForever, act: terminate,
			code: 143, message: "exit code 143",
			children: map[string]string{"lockd.lock.wait": unset, "lockd.lock.hold": unset, "lockd.command": failed},
		},
		{
			name: "broken", args: "lock a", script: loopForever, code: exit.LockLost, message: "maintenance",
			act: func(s scene) {
				breakHolder(s.t, s.client, "a", client.BreakOptions{Reason: "maintenance", Grace: testTimeout})
			},
			children: map[string]string{"lockd.lock.wait": unset, "lockd.lock.hold": failed, "lockd.command": failed},
		},
		{
			name: "lost", args: "lock a --ttl 3s", script: loopForever, code: exit.LockLost, message: `lost "a"`,
			act:      func(s scene) { s.proxy.partition() },
			children: map[string]string{"lockd.lock.wait": unset, "lockd.lock.hold": "", "lockd.command": failed},
		},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			proxy := newPartitionProxy(t)
			endpoint := startServer(t, func(_ int, c *lockd.Config) { c.AdvertiseClient = proxy.Addr().String() })
			proxy.start(t, endpoint)
			c := newTestClient(t, endpoint)
			waitForLatestVersion(t, c, endpoint)
			if test.held {
				mustLock(t, c, "a")
			}
			args := append(strings.Fields(test.args), "-c", openPipe+test.script+" # secret")
			p := newProcess(t, proxy.Addr().String(), args...)
			receiver, lines := p.withCollector(), p.withPipe()
			p.start()
			shownTraceID := ""
			if test.act != nil {
				if test.held {
					waitFor(t, "the request to be queued", func() bool { w, _ := lockCounts(t, c, "a"); return w == 1 })
				} else {
					expectLine(t, lines, "ready")
				}
				shownTraceID = newestTraceID(t, c, "a")
				test.act(scene{p, c, proxy})
			}
			if code := p.exitCode(); code != test.code {
				t.Fatalf("got exit code %d (want %d), stderr: %s", code, test.code, p.stderr.String())
			}
			proxy.heal()
			spans := receiver.Spans()
			root := findSpan(t, spans, "lockd."+args[0], "")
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
			for name, want := range test.children {
				if got := findSpan(t, spans, name, root.ID); want != "" && got.Status != want {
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
	skipIfShort(t)
	t.Parallel()
	const (
		traceID  = "0af7651916cd43dd8448eb211c80319c"
		parentID = "b7ad6b7169203331"
		parent   = "TRACEPARENT=00-" + traceID + "-" + parentID
	)
	endpoint := startServer(t)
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
		{"OTEL_TRACES_SAMPLER_ARG=0", `00-\w{32}-\w{16}-00\|`, false},
		{"OTEL_TRACES_EXPORTER=none", `\|`, false},
		{"OTEL_SDK_DISABLED=1", `00-\w{32}-\w{16}-01\|`, true},
	} {
		p := newProcess(t, endpoint, "lock", "a", "-c", `echo "$TRACEPARENT|$TRACESTATE"`)
		receiver := p.withCollector(strings.Fields(test.env)...)
		code := p.start().exitCode()
		stdout, stderr, spans := p.stdout.String(), p.stderr.String(), receiver.Spans()
		if code != 0 || !regexp.MustCompile("^"+test.want+"\n$").MatchString(stdout) ||
			stderr != "" || (len(spans) > 0) != test.exported {
			t.Errorf("%s: got exit code %d, %d spans, stdout %q (want %s), stderr %q",
				test.env, code, len(spans), stdout, test.want, stderr)
		}
		if test.exported && strings.HasPrefix(test.env, parent) {
			findSpan(t, spans, "lockd.lock", parentID)
		}
	}
}

// TestLockToleratesDeadCollector checks that a failed export is reported only on request, and that
// lockd does not retry a refused connection until the flush times out.
func TestLockToleratesDeadCollector(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	endpoint := startServer(t)
	silent := newPartitionProxy(t) // never started, so it does not respond
	defer func() { _ = silent.Close() }()
	closed := closedAddress(t)
	for _, test := range []struct{ addr, env, want string }{
		{silent.Addr().String(), "", "traces were not exported: no response from the collector within 500ms"},
		{silent.Addr().String(), "OTEL_EXPORTER_OTLP_TIMEOUT=20", "traces were not exported"},
		{closed, "OTEL_EXPORTER_OTLP_TIMEOUT=3000", "connection refused"},
		{closed, "OTEL_EXPORTER_OTLP_TIMEOUT=3000 OTEL_EXPORTER_OTLP_PROTOCOL=grpc", "connection refused"},
	} {
		for _, verbose := range []bool{false, true} {
			p := newProcess(t, endpoint, "lock", "a", fmt.Sprint("--verbose=", verbose), "-c", "exit 3")
			p.withTelemetryEnv(append(strings.Fields(test.env), "OTEL_EXPORTER_OTLP_ENDPOINT=http://"+test.addr)...)
			code := p.start().exitCode()
			if stderr := p.stderr.String(); code != 3 || verbose && !strings.Contains(stderr, test.want) ||
				!verbose && stderr != "" {
				t.Errorf("%+v, verbose %t: got exit code %d (want 3), stderr: %s", test, verbose, code, stderr)
			}
		}
	}
}

// closedAddress returns an address that refuses connections until the test ends. It is the local
// address of an open connection, so no other process can listen on it.
func closedAddress(t *testing.T) string {
	t.Helper()
	listener := newPartitionProxy(t)
	t.Cleanup(func() { _ = listener.Close() })
	conn, err := new(net.Dialer).DialContext(t.Context(), "tcp", listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn.LocalAddr().String()
}
