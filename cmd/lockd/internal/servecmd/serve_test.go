//go:build unix

package servecmd

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/service"
	"github.com/lockd/lockd/internal/test/tier"
)

// reloadErrorOf returns the reload error in /status of the node that logged the record "serving".
func reloadErrorOf(t *testing.T, serving map[string]any) string {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
		fmt.Sprintf("http://%s/status", serving["http"]), http.NoBody)
	if err != nil {
		t.Fatal(err)
	}
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	var status struct {
		ReloadError string `json:"reload_error"`
	}
	if err := json.NewDecoder(response.Body).Decode(&status); err != nil {
		t.Fatal(err)
	}
	return status.ReloadError
}

// TestServe checks that a node logs its addresses, notifies the service manager, reloads its
// settings on SIGHUP and shuts down gracefully.
func TestServe(t *testing.T) {
	tier.System(t)
	t.Parallel()
	socket := filepath.Join(t.TempDir(), "notify")
	manager, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: socket, Net: "unixgram"})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = manager.Close() }()
	readNotification := func() string {
		b := make([]byte, 100)
		n, err := manager.Read(b)
		if err != nil {
			t.Error(err)
		}
		return string(b[:n])
	}
	file := clitest.WriteFile(t, "lockd.yaml", "log_level: info\nheartbeat: 50ms\n")
	p, log := clitest.NewServeProcess(t, "--data-dir", filepath.Join(t.TempDir(), "data"), "--config", file)
	p.Env = append(p.Env, "NOTIFY_SOCKET="+socket)
	p.Start()
	serving := clitest.WaitForRecord(t, log, "serving")
	for got := readNotification(); !strings.HasPrefix(got, "READY=1\nSTATUS=started"); got = readNotification() {
		if !strings.HasPrefix(got, "EXTEND_TIMEOUT_USEC=") {
			t.Fatalf("got notification %q, want a timeout extension or READY=1", got)
		}
	}
	endpoint, ok := serving["client"].(string)
	if !ok {
		t.Fatalf("log record has no client address: %v", serving)
	}
	if _, stderr, code := clitest.Run(t, endpoint, "lock", "a", "--", "true"); code != 0 {
		t.Errorf("got exit code %d (want 0), stderr: %s", code, stderr)
	}

	rewriteFile := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		p.Signal(syscall.SIGHUP)
	}
	rewriteFile("log_level: debug\nheartbeat: 40ms\n")
	r := clitest.WaitForRecord(t, log, "reloaded settings")
	if got := []any{r["changed"], r["after_restart"]}; !equalJSON(got, `[["log_level"],["heartbeat"]]`) {
		t.Errorf("got record %v, want log_level applied and heartbeat deferred to a restart", r)
	}
	rewriteFile("log_lvel: debug\n")
	r = clitest.WaitForRecord(t, log, "reload failed; keeping the current settings")
	if text, ok := r["error"].(string); !ok || !strings.Contains(text, ":1: unknown key") {
		t.Errorf("got record %v, want an error about the unknown key", r)
	}
	if got := reloadErrorOf(t, serving); !strings.Contains(got, ":1: unknown key") {
		t.Errorf("got reload error %q in /status, want the unknown key", got)
	}
	rewriteFile("log_level: debug\n")
	clitest.WaitForRecord(t, log, "reloaded settings")
	if got := reloadErrorOf(t, serving); got != "" {
		t.Errorf("got reload error %q in /status after a successful reload", got)
	}

	p.Signal(syscall.SIGTERM)
	if got := readNotification(); got != "STOPPING=1\nEXTEND_TIMEOUT_USEC=16000000" {
		t.Errorf("got notification %q, want STOPPING=1 with a timeout extension", got)
	}
	if got := readNotification(); got != "STATUS=stopping" {
		t.Errorf("got notification %q, want STATUS=stopping", got)
	}
	if code := p.ExitCode(); code != 0 {
		t.Errorf("got exit code %d, want 0", code)
	}
}

func equalJSON(v any, want string) bool {
	b, err := json.Marshal(v)
	return err == nil && string(b) == want
}

// TestServeDev checks that --dev runs an in-memory node that creates no files.
func TestServeDev(t *testing.T) {
	tier.System(t)
	t.Parallel()
	p, log := clitest.NewServeProcess(t, "--dev")
	p.Dir = t.TempDir()
	p.Start()
	endpoint, ok := clitest.WaitForRecord(t, log, "serving")["client"].(string)
	if !ok {
		t.Fatal("log record has no client address")
	}
	stdout, stderr, code := clitest.Run(t, endpoint, "status")
	if code != 0 || !strings.Contains(stdout, "leader") {
		t.Errorf("got exit code %d (want 0), output:\n%s%s", code, stdout, stderr)
	}
	p.Signal(os.Interrupt)
	if code := p.ExitCode(); code != 0 {
		t.Errorf("got exit code %d, want 0", code)
	}
	if entries, err := os.ReadDir(p.Dir); err != nil || len(entries) > 0 {
		t.Errorf("working directory contains %v (error %v), want no files", entries, err)
	}
}

func TestServeDevAnnouncesReadyAndStopsAtEOF(t *testing.T) {
	tier.System(t)
	t.Parallel()
	p, log := clitest.NewServeProcess(t, "--dev", "--stop-at-eof")
	stdin, err := p.StdinPipe()
	if err != nil {
		t.Fatal(err)
	}
	p.Start()
	serving := clitest.WaitForRecord(t, log, "serving")
	ready := clitest.WaitForRecord(t, log, "ready")
	if ready["client"] != serving["client"] || ready["ui"] != fmt.Sprintf("http://%s/", serving["http"]) {
		t.Errorf("got %v, want the addresses of %v", ready, serving)
	}
	args := []string{"lease", "acquire", "a", "--ttl", "1ms"} // needs a raised cluster version
	if _, stderr, _ := clitest.Run(t, fmt.Sprint(ready["client"]), args...); strings.Contains(stderr, "version") {
		t.Errorf("a ready node lacks a feature: %s", stderr)
	}
	_ = stdin.Close()
	if code := p.ExitCode(); code != 0 {
		t.Errorf("got exit code %d, want 0", code)
	}
	if _, stderr, code := runCheckConfig(t, "--stop-at-eof"); code != exit.Usage {
		t.Errorf("without --dev: got exit code %d (want %d), stderr: %s", code, exit.Usage, stderr)
	}
}

// TestServeRejectsDataDirInUse checks that a second node on the same data directory fails with an
// error that names the directory.
func TestServeRejectsDataDirInUse(t *testing.T) {
	tier.System(t)
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "data")
	first, log := clitest.NewServeProcess(t, "--data-dir", dir)
	first.Start()
	clitest.WaitForRecord(t, log, "serving")
	second := clitest.NewProcess(t, "", "serve", "--data-dir", dir, "--listen-client", "127.0.0.1:0",
		"--listen-raft", "127.0.0.1:0", "--listen-http", "off").Start()
	if code := second.ExitCode(); code != exit.Failure || !strings.Contains(second.ErrBuf.String(), dir) {
		t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.Failure, second.ErrBuf.String())
	}
}

// TestServeReportsPortInUse checks that the error explains the port conflict.
func TestServeReportsPortInUse(t *testing.T) {
	tier.System(t)
	t.Parallel()
	l, err := (&net.ListenConfig{}).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	p := clitest.NewProcess(t, "", "serve", "--dev", "--listen-client", l.Addr().String(),
		"--listen-raft", "127.0.0.1:0", "--listen-http", "off").Start()
	if code := p.ExitCode(); code != exit.Failure || !strings.Contains(p.ErrBuf.String(), "is using the port") {
		t.Errorf("got exit code %d (want %d), stderr: %s", code, exit.Failure, p.ErrBuf.String())
	}
}

// TestServeSecondSignal checks that the first signal starts a graceful shutdown and the second
// stops the node immediately.
func TestServeSecondSignal(t *testing.T) {
	s := &service.Service{Log: slog.New(slog.DiscardHandler)}
	signals, stopped := make(chan os.Signal), make(chan struct{})
	shutdown, aborted := make(chan struct{}), make(chan struct{})
	done := make(chan struct{})
	go func() {
		defer close(done)
		s.HandleSignals(signals, service.SignalActions{
			Stop:      func() { close(shutdown) },
			ForceStop: func() error { close(aborted); return nil },
		}, stopped)
	}()
	signals <- syscall.SIGTERM
	<-shutdown
	select {
	case <-aborted:
		t.Fatal("first signal stopped the node immediately, want a graceful shutdown")
	default:
	}
	signals <- syscall.SIGINT
	<-aborted
	close(stopped)
	<-done
}

// TestRaiseGOMAXPROCS checks that the increase is based on the runtime's value, which reflects a
// container's CPU quota, rather than on the number of CPUs. An explicit GOMAXPROCS is kept.
func TestRaiseGOMAXPROCS(t *testing.T) {
	t.Setenv("GOMAXPROCS", "")
	originalProcs := runtime.GOMAXPROCS(0)
	defer runtime.GOMAXPROCS(originalProcs)
	procs := runtime.NumCPU() + 5
	runtime.GOMAXPROCS(procs)
	if raiseGOMAXPROCS(); runtime.GOMAXPROCS(0) != procs+config.DiskThreads {
		t.Errorf("GOMAXPROCS = %d, want %d", runtime.GOMAXPROCS(0), procs+config.DiskThreads)
	}
	t.Setenv("GOMAXPROCS", "3")
	runtime.GOMAXPROCS(3)
	if raiseGOMAXPROCS(); runtime.GOMAXPROCS(0) != 3 {
		t.Errorf("GOMAXPROCS = %d, want 3 from the environment", runtime.GOMAXPROCS(0))
	}
}

// TestServeToleratesTelemetryErrors checks that neither an unknown exporter nor an unreachable
// collector at shutdown makes the node fail.
func TestServeToleratesTelemetryErrors(t *testing.T) {
	tier.System(t)
	t.Parallel()
	p, log := clitest.NewServeProcess(t, "--data-dir", filepath.Join(t.TempDir(), "data"))
	p.Env = append(p.Env, "OTEL_TRACES_EXPORTER=zipkin", "OTEL_METRICS_EXPORTER=otlp",
		"OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:1")
	p.Start()
	clitest.WaitForRecord(t, log, "ignoring invalid telemetry configuration")
	clitest.WaitForRecord(t, log, "serving")
	p.Signal(syscall.SIGTERM)
	clitest.WaitForRecord(t, log, "failed to flush traces and metrics")
	if code := p.ExitCode(); code != 0 {
		t.Errorf("got exit code %d, want 0", code)
	}
}
