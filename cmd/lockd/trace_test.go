//go:build unix

package main

import (
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

// TestTelemetryNeverStopsTheCommand: the variables are meant for it, and so is standard output.
func TestTelemetryNeverStopsTheCommand(t *testing.T) {
	runsManyCommands(t)
	t.Parallel()
	at := server(t)
	for _, test := range []struct{ variable, says string }{
		{"OTEL_TRACES_EXPORTER=zipkin", `telemetry configuration: OTEL_TRACES_EXPORTER="zipkin"`},
		{"OTEL_SDK_DISABLED=yes", `telemetry configuration: OTEL_SDK_DISABLED is "yes"`},
		{"OTEL_LOGS_EXPORTER=anything", ""},
		{"OTEL_METRICS_EXPORTER=prometheus", ""},
		{"OTEL_METRICS_EXPORTER=console", `"lockd-command"`},
	} {
		p := command(t, at, "lock", "a", "--", "echo", "ran")
		p.Env = append(p.Env, test.variable)
		code := p.start().code()
		if out, errs := p.out.String(), p.err.String(); code != 0 || out != "ran\n" || !strings.Contains(errs, test.says) || test.says == "" && errs != "" {
			t.Errorf("%s: code %d, %s%s", test.variable, code, out, errs)
		}
	}
}

// TestTelemetryNeverFailsTheNode: neither a word that it does not know, nor a collector that is not there when it stops.
func TestTelemetryNeverFailsTheNode(t *testing.T) {
	t.Parallel()
	p, log := serving(t, "--data-dir", filepath.Join(t.TempDir(), "data"))
	p.Env = append(p.Env, "OTEL_TRACES_EXPORTER=zipkin", "OTEL_METRICS_EXPORTER=otlp", "OTEL_EXPORTER_OTLP_ENDPOINT=http://127.0.0.1:1")
	p.start()
	logged(t, log, "ignoring invalid telemetry configuration")
	logged(t, log, "serving")
	p.signal(syscall.SIGTERM)
	logged(t, log, "failed to flush traces and metrics")
	if code := p.code(); code != 0 {
		t.Errorf("code %d", code)
	}
}
