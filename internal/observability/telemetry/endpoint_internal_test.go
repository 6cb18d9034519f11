package telemetry

import "testing"

// TestDefaultEndpointUsesTLSOnlyOnRequest inspects the settings, because a test cannot rely on the
// default port being free.
func TestDefaultEndpointUsesTLSOnlyOnRequest(t *testing.T) {
	for _, test := range []struct{ setting, value, wantInsecure string }{
		{"PROTOCOL", "grpc", "true"},
		{"INSECURE", "false", "false"},
		{"CERTIFICATE", "ca.pem", ""},
		{"ENDPOINT", "https://localhost:4318", ""},
	} {
		vars := map[string]string{"OTEL_TRACES_EXPORTER": "otlp", otlpPrefix + test.setting: test.value}
		e := environment{getenv: func(name string) string { return vars[name] }}
		if _, got := e.traces().otlpSetting("INSECURE"); got != test.wantInsecure {
			t.Errorf("%+v: got INSECURE=%q", test, got)
		}
	}
}
