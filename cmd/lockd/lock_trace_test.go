//go:build unix

package main

import (
	"strings"
	"testing"
)

// TestLockToleratesTelemetrySettings checks that OTEL_ variables never prevent the command from
// running or add to its standard output. They may be intended for the command.
func TestLockToleratesTelemetrySettings(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	endpoint := startServer(t)
	for _, test := range []struct{ variable, wantText string }{
		{"OTEL_TRACES_EXPORTER=zipkin", `telemetry configuration: OTEL_TRACES_EXPORTER="zipkin"`},
		{"OTEL_SDK_DISABLED=yes", `telemetry configuration: invalid OTEL_SDK_DISABLED "yes"`},
		{"OTEL_LOGS_EXPORTER=anything", ""},
		{"OTEL_METRICS_EXPORTER=prometheus", ""},
		{"OTEL_METRICS_EXPORTER=console", `"lockd-command"`},
	} {
		p := newProcess(t, endpoint, "lock", "a", "--", "echo", "ran")
		p.Env = append(p.Env, test.variable)
		code := p.start().exitCode()
		if stdout, stderr := p.stdout.String(), p.stderr.String(); code != 0 || stdout != "ran\n" ||
			!strings.Contains(stderr, test.wantText) || test.wantText == "" && stderr != "" {
			t.Errorf("%s: got exit code %d (want 0), output:\n%s%s", test.variable, code, stdout, stderr)
		}
	}
}
