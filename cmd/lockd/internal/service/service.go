package service

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/lockd"
)

// A Service is the part that "lockd serve" and "lockd gateway" have in common: logging, telemetry,
// signal handling and systemd notifications.
type Service struct {
	*command.Context
	Level slog.LevelVar
	Log   *slog.Logger // set by SetUpTelemetry

	logOutput logWriter
}

// SetUpTelemetry creates the logger and the exporters that the environment configures. It sets the
// version and the log handler in o.
func (s *Service) SetUpTelemetry(ctx context.Context, o telemetry.Options, logFormat string) *telemetry.Telemetry {
	s.logOutput.out = s.Stderr
	options := &slog.HandlerOptions{Level: &s.Level}
	o.Version, o.Logs = s.Version, slog.NewTextHandler(&s.logOutput, options)
	if logFormat == "json" {
		o.Logs = slog.NewJSONHandler(&s.logOutput, options)
	}
	local := slog.New(o.Logs)
	s.logOutput.reportDropped = func(records int) {
		local.Warn("log records were dropped because the output was stalled", "records", records)
	}
	t := telemetry.Setup(ctx, o)
	s.Log = t.Logger
	if t.Err != nil {
		s.Log.Warn("ignoring invalid telemetry configuration", "error", t.Err)
	}
	return t
}

// FlushTelemetry exports the remaining telemetry. A failure is logged and does not affect the exit
// code.
func (s *Service) FlushTelemetry(ctx context.Context, t *telemetry.Telemetry) {
	if err := t.Shutdown(context.WithoutCancel(ctx)); err != nil {
		s.Log.Warn("failed to flush traces and metrics", "error", err)
	}
	s.logOutput.wait(time.Second)
}

// LogWarnings logs each warning about the input.
func (s *Service) LogWarnings(warnings []string) {
	for _, warning := range warnings {
		s.Log.Warn("ignored or suspicious input", "problem", warning)
	}
}

// Notify sends a state to systemd and logs a failure.
func (s *Service) Notify(state string) {
	if err := Notify(state); err != nil {
		s.Log.Warn("failed to notify systemd", "error", err)
	}
}

// NotifyStopping asks systemd to allow enough time for a graceful shutdown.
func (s *Service) NotifyStopping(drainTimeout time.Duration) {
	timeout := drainTimeout + telemetry.ShutdownTimeout + command.CloseTimeout
	s.Notify(fmt.Sprintf("STOPPING=1\nEXTEND_TIMEOUT_USEC=%d", timeout.Microseconds()))
}

// SignalBuffer is the number of unhandled signals to buffer.
const SignalBuffer = 16

// SignalActions defines how a service responds to signals.
type SignalActions struct {
	Reload     func()       // on SIGHUP
	IsOrphaned func() bool  // reports whether SIGHUP stops the service instead; may be nil
	Stop       func()       // on the first SIGINT or SIGTERM
	ForceStop  func() error // on each further one
}

// HandleSignals handles reload and shutdown signals until stopped is closed.
func (s *Service) HandleSignals(sigs <-chan os.Signal, on SignalActions, stopped <-chan struct{}) {
	stopSignals := 0
	for {
		select {
		case sig := <-sigs:
			if sig == syscall.SIGHUP && (on.IsOrphaned == nil || !on.IsOrphaned()) {
				on.Reload()
				continue
			}
			stopSignals++
			if stopSignals == 1 {
				s.Log.Info("shutting down gracefully; send another signal to stop immediately", "signal", sig.String())
				on.Stop()
				continue
			}
			s.Log.Warn("stopping immediately", "signal", sig.String())
			if err := on.ForceStop(); err != nil {
				s.Log.Error("failed to stop immediately", "error", err)
			}
		case <-stopped:
			return
		}
	}
}

// heapPercent is the share of the container's memory limit that the Go runtime may use. The rest is
// headroom for memory that the runtime does not track.
const heapPercent = 90

// SetSoftMemoryLimit makes the garbage collector work harder near the container's memory limit,
// which avoids an OOM kill. GOMEMLIMIT takes precedence.
func SetSoftMemoryLimit() {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(lockd.MemoryLimit() / 100 * heapPercent))
	}
}

// WithListenHint adds a remedy to err if it reports an unusable listen address.
func WithListenHint(err error) error {
	switch {
	case errors.Is(err, netaddr.ErrInUse):
		return &exit.Error{
			Code: exit.Failure,
			Err:  err,
			Hint: "another process, possibly another lockd, is using the port (see ss -ltnup); " +
				"stop it or choose another port",
		}
	case errors.Is(err, netaddr.ErrNotAvailable):
		return &exit.Error{Code: exit.Failure, Err: err, Hint: "use an address of this host (see ip address)"}
	}
	return err
}
