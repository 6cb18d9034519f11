//go:build unix

package main

import (
	"strings"
	"testing"
)

// TestTracingProblemsDoNotReachScripts checks settings that version 0.2.0 accepted silently. They
// are reported only on request, because cron emails any output.
func TestTracingProblemsDoNotReachScripts(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	endpoint := startServer(t)
	collector := "OTEL_EXPORTER_OTLP_ENDPOINT=http://" + closedAddress(t)
	for env, want := range map[string]string{
		"OTEL_SDK_DISABLED=0":                                `invalid OTEL_SDK_DISABLED "0"`,
		"OTEL_SDK_DISABLED=1":                                `invalid OTEL_SDK_DISABLED "1"`,
		"OTEL_EXPORTER_OTLP_ENDPOINT=127.0.0.1:4317":         "invalid OTEL_EXPORTER_OTLP_ENDPOINT",
		collector + " OTEL_EXPORTER_OTLP_PROTOCOL=http/json": "invalid OTEL_EXPORTER_OTLP_PROTOCOL",
		collector + " OTEL_TRACES_SAMPLER=xray":              "invalid OTEL_TRACES_SAMPLER",
		collector + " TRACEPARENT=junk":                      `invalid TRACEPARENT "junk"`,
	} {
		for flag, want := range map[string]string{"--verbose": want, "--verbose=false": ""} {
			p := newProcess(t, endpoint, "lock", "a", flag, "--", "true").withTelemetryEnv(strings.Fields(env)...)
			code := p.start().exitCode()
			if stderr := p.stderr.String(); code != 0 || !strings.Contains(stderr, want) || want == "" && stderr != "" {
				t.Errorf("%s %s: got exit code %d and %q, want 0 and %q", env, flag, code, stderr, want)
			}
		}
	}
}
