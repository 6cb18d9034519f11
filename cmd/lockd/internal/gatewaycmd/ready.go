package gatewaycmd

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

// Timing of the gateway's readiness checks.
const (
	readyTimeout       = 2 * time.Second
	readyInterval      = 2 * time.Second        // also delays the result of Redis health checks
	minRetryInterval   = 250 * time.Millisecond // after a failure; doubles up to readyInterval
	notReadyLogPeriod  = time.Minute            // between log messages for the same kind of failure
	probeWriteDeadline = 10 * time.Second
)

// checkReady calls check with a timeout of readyTimeout.
func checkReady(ctx context.Context, check func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, readyTimeout)
	defer cancel()
	return check(ctx)
}

// explainReadiness is like [checkReady], but probes the endpoints to find the cause of a failure,
// such as a node that requires TLS.
func (d *gatewayDaemon) explainReadiness(ctx context.Context) error {
	return d.ExplainError(ctx, checkReady(ctx, d.gateway.Ready))
}

// A readinessMonitor reports changes in the gateway's readiness to the log and to systemd.
type readinessMonitor struct {
	check  func(context.Context) error
	log    *slog.Logger
	notify func(state string)
}

// run checks the readiness periodically until ctx is done.
func (m *readinessMonitor) run(ctx context.Context) {
	var loggedAt time.Time
	loggedKind, retryInterval := "", minRetryInterval
	for {
		err := m.check(ctx)
		if ctx.Err() != nil {
			return
		}
		// Error texts contain details that vary during one outage, so compare their classification.
		code, hint := exit.Status(err)
		kind := fmt.Sprint(code, hint)
		if kind != loggedKind || (err != nil && time.Since(loggedAt) >= notReadyLogPeriod) {
			m.report(err, hint)
			loggedAt, loggedKind = time.Now(), kind
		}
		interval := readyInterval
		if err == nil {
			retryInterval = minRetryInterval
		} else {
			interval, retryInterval = retryInterval, min(2*retryInterval, readyInterval)
		}
		select {
		case <-time.After(interval):
		case <-ctx.Done():
			return
		}
	}
}

func (m *readinessMonitor) report(err error, hint string) {
	if err == nil {
		m.log.Info("ready")
		m.notify("STATUS=ready")
		return
	}
	m.log.Warn("not ready", "error", err, "hint", hint)
	m.notify("STATUS=not ready: " + strings.ReplaceAll(err.Error(), "\n", "; "))
}

// probeHandler returns the handler of the gateway's HTTP listener. /ready fails once draining is
// closed.
func probeHandler(check func(context.Context) error, draining <-chan struct{}, metrics http.Handler) http.Handler {
	mux := http.NewServeMux()
	mux.Handle("GET /metrics", metrics)
	mux.HandleFunc("GET /health", func(w http.ResponseWriter, _ *http.Request) { fmt.Fprintln(w, "ok") })
	mux.HandleFunc("GET /ready", func(w http.ResponseWriter, r *http.Request) {
		var err error
		select {
		case <-draining:
			err = errors.New("shutting down")
		default:
			err = checkReady(r.Context(), check)
		}
		if err != nil {
			http.Error(w, "not ready: "+err.Error(), http.StatusServiceUnavailable)
			return
		}
		fmt.Fprintln(w, "ready")
	})
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).SetWriteDeadline(time.Now().Add(probeWriteDeadline)) // always supported
		mux.ServeHTTP(w, r)
	})
}
