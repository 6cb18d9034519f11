package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"runtime/debug"
	"syscall"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/systemd"
	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/lockd"
)

// A service is the part that "lockd serve" and "lockd gateway" have in common: logging, telemetry,
// signal handling and systemd notifications.
type service struct {
	*cmdContext
	level slog.LevelVar
	log   *slog.Logger // set by setUpTelemetry
}

// setUpTelemetry creates the logger and the exporters that the environment configures. It sets the
// version and the log handler in o.
func (s *service) setUpTelemetry(ctx context.Context, o telemetry.Options, logFormat string) *telemetry.Telemetry {
	options := &slog.HandlerOptions{Level: &s.level}
	o.Version, o.Logs = version(), slog.NewTextHandler(s.Stderr, options)
	if logFormat == "json" {
		o.Logs = slog.NewJSONHandler(s.Stderr, options)
	}
	t := telemetry.Setup(ctx, o)
	s.log = t.Logger
	if t.Err != nil {
		s.log.Warn("ignoring invalid telemetry configuration", "error", t.Err)
	}
	return t
}

// flushTelemetry exports the remaining telemetry. A failure is logged and does not affect the exit
// code.
func (s *service) flushTelemetry(ctx context.Context, t *telemetry.Telemetry) {
	if err := t.Shutdown(context.WithoutCancel(ctx)); err != nil {
		s.log.Warn("failed to flush traces and metrics", "error", err)
	}
}

func (s *service) logWarnings(warnings []string) {
	for _, warning := range warnings {
		s.log.Warn("ignoring input", "problem", warning)
	}
}

// notify sends a state to systemd and logs a failure.
func (s *service) notify(ctx context.Context, state string) {
	if err := systemd.Notify(ctx, state); err != nil {
		s.log.Warn("failed to notify systemd", "error", err)
	}
}

// notifyStopping asks systemd to allow enough time for a graceful shutdown.
func (s *service) notifyStopping(ctx context.Context, drainTimeout time.Duration) {
	timeout := drainTimeout + telemetry.ShutdownTimeout + closeTimeout
	s.notify(ctx, fmt.Sprintf("STOPPING=1\nEXTEND_TIMEOUT_USEC=%d", timeout.Microseconds()))
}

// signalBuffer is the number of unhandled signals to buffer.
const signalBuffer = 16

// signalActions defines how a service responds to signals.
type signalActions struct {
	reload     func()       // on SIGHUP
	isOrphaned func() bool  // reports whether SIGHUP stops the service instead; may be nil
	stop       func()       // on the first SIGINT or SIGTERM
	forceStop  func() error // on each further one
}

// handleSignals handles reload and shutdown signals until stopped is closed.
func (s *service) handleSignals(sigs <-chan os.Signal, on signalActions, stopped <-chan struct{}) {
	stopSignals := 0
	for {
		select {
		case sig := <-sigs:
			if sig == syscall.SIGHUP && (on.isOrphaned == nil || !on.isOrphaned()) {
				on.reload()
				continue
			}
			if stopSignals++; stopSignals == 1 {
				s.log.Info("shutting down gracefully; send another signal to stop immediately", "signal", sig.String())
				on.stop()
				continue
			}
			s.log.Warn("stopping immediately", "signal", sig.String())
			if err := on.forceStop(); err != nil {
				s.log.Error("failed to stop immediately", "error", err)
			}
		case <-stopped:
			return
		}
	}
}

// heapPercent is the share of the container's memory limit that the Go runtime may use. The rest is
// headroom for memory that the runtime does not track.
const heapPercent = 90

// setSoftMemoryLimit makes the garbage collector work harder near the container's memory limit,
// which avoids an OOM kill. GOMEMLIMIT takes precedence.
func setSoftMemoryLimit() {
	if os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(int64(lockd.MemoryLimit() / 100 * heapPercent))
	}
}

// withListenHint adds a remedy to err if it reports an unusable listen address.
func withListenHint(err error) error {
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
