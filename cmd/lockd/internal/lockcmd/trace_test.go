//go:build unix

package lockcmd

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestLockToleratesTelemetrySettings checks that OTEL_ variables never prevent the command from
// running or add to its standard output. They may be intended for the command.
func TestLockToleratesTelemetrySettings(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	for _, test := range []struct{ variable, wantText string }{
		{"OTEL_TRACES_EXPORTER=zipkin", `telemetry configuration: invalid OTEL_TRACES_EXPORTER (`},
		{"OTEL_SDK_DISABLED=yes", `telemetry configuration: invalid OTEL_SDK_DISABLED (`},
		{"OTEL_LOGS_EXPORTER=anything", ""},
		{"OTEL_METRICS_EXPORTER=prometheus", ""},
		{"OTEL_METRICS_EXPORTER=console", `"lockd-command"`},
	} {
		p := clitest.NewProcess(t, endpoint, "lock", "a", "--", "echo", "ran")
		p.Env = append(p.Env, test.variable)
		code := p.Start().ExitCode()
		if stdout, stderr := p.OutBuf.String(), p.ErrBuf.String(); code != 0 || stdout != "ran\n" ||
			!strings.Contains(stderr, test.wantText) || test.wantText == "" && stderr != "" {
			t.Errorf("%s: got exit code %d (want 0), output:\n%s%s", test.variable, code, stdout, stderr)
		}
	}
}

// TestTracingProblemsDoNotReachScripts checks that invalid telemetry settings are reported only on
// request, because cron emails any output.
func TestTracingProblemsDoNotReachScripts(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	collector := "OTEL_EXPORTER_OTLP_ENDPOINT=http://" + clitest.ClosedAddress(t)
	for env, want := range map[string]string{
		"OTEL_SDK_DISABLED=0":                          `invalid OTEL_SDK_DISABLED (`,
		"OTEL_SDK_DISABLED=1":                          `invalid OTEL_SDK_DISABLED (`,
		"OTEL_EXPORTER_OTLP_ENDPOINT=127.0.0.1:4317":   "invalid OTEL_EXPORTER_OTLP_ENDPOINT",
		collector + " OTEL_EXPORTER_OTLP_PROTOCOL=udp": "invalid OTEL_EXPORTER_OTLP_PROTOCOL",
		collector + " OTEL_TRACES_SAMPLER=xray":        "invalid OTEL_TRACES_SAMPLER",
		collector + " TRACEPARENT=junk":                `invalid TRACEPARENT "junk"`,
	} {
		for flag, want := range map[string]string{"--verbose": want, "--verbose=false": ""} {
			p := clitest.NewProcess(t, endpoint, "lock", "a", flag, "--",
				"true").WithTelemetryEnv(strings.Fields(env)...)
			code := p.Start().ExitCode()
			if stderr := p.ErrBuf.String(); code != 0 || !strings.Contains(stderr, want) || want == "" && stderr != "" {
				t.Errorf("%s %s: got exit code %d and %q, want 0 and %q", env, flag, code, stderr, want)
			}
		}
	}
}
