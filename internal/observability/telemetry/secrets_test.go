package telemetry_test

import (
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestErrorsContainNoSecret exports every signal to a collector that rejects each request and
// repeats its URL and credential.
func TestErrorsContainNoSecret(t *testing.T) {
	tier.System(t)
	collector := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		token := strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")
		http.Error(w, fmt.Sprintf("invalid token %q for %s", token, r.URL), http.StatusUnauthorized)
	}))
	defer collector.Close()
	address := collector.Listener.Addr().String()
	const key = "-----BEGIN PRIVATE KEY-----\ns3cr3t\n-----END PRIVATE KEY-----\n"
	for _, test := range []struct{ setting, value, protocol string }{
		{"HEADERS", "Authorization: Bearer s3cr3t", ""},
		{"HEADERS", "Authorization: Basic s3cr3t==", ""},
		{"HEADERS", "Authorization=Bearer%20s3cr3t", ""},
		{"LOGS_HEADERS", "api-key=s3cr3t%", ""},
		{"METRICS_HEADERS", "a=1,Authorization=Bearer s3cr3t", ""},
		{"ENDPOINT", "http://user:s3cr3t@" + address + ":x", ""},
		{"ENDPOINT", "http://" + address + "/s3cr3t@" + address, ""},
		{"ENDPOINT", "http://::1:23999/?key=s3cr3t", ""},
		{"ENDPOINT", "http://" + address + "/s3cr3t-0123456789abcdef", ""},
		{"TRACES_ENDPOINT", "user:s3cr3t@" + address, "grpc"},
		{"ENDPOINT", "dns:///" + address + "?key=s3cr3t%\x7f", "grpc"},
		{"CLIENT_KEY", key, ""},
		{"CLIENT_KEY", "s3cr3t", ""},
		{"CERTIFICATE", key, ""},
		{"PROTOCOL", "grpc OTEL_EXPORTER_OTLP_HEADERS=key=s3cr3t", ""},
	} {
		t.Run(test.setting, func(t *testing.T) {
			variable := "OTEL_EXPORTER_OTLP_" + test.setting
			vars := map[string]string{
				"OTEL_TRACES_EXPORTER": "otlp", "OTEL_METRICS_EXPORTER": "otlp", "OTEL_LOGS_EXPORTER": "otlp",
				"OTEL_EXPORTER_OTLP_ENDPOINT": collector.URL, "OTEL_EXPORTER_OTLP_PROTOCOL": test.protocol,
				"OTEL_EXPORTER_OTLP_TIMEOUT": "200",
			}
			if test.setting == "CLIENT_KEY" || test.setting == "CERTIFICATE" {
				vars["OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE"] = os.DevNull
				vars["OTEL_EXPORTER_OTLP_ENDPOINT"] = "https://" + address
			}
			vars[variable] = test.value
			setEnv(t, vars)
			logged := make(chan string, 64)
			logs := slog.NewTextHandler(lineWriter(logged), nil)
			got := telemetry.Setup(t.Context(), telemetry.Options{Service: "lockd", Logs: logs})
			recordSpanAndCount(t, got)
			got.Logger.InfoContext(t.Context(), "test message")
			output := fmt.Sprintln(got.Err, got.Shutdown(t.Context()), telemetry.Check(os.Getenv))
			for len(logged) > 0 {
				output += <-logged
			}
			if strings.Contains(output, "s3cr3t") || !strings.Contains(output, variable) {
				t.Errorf("%q: want the variable's name without its value, got:\n%s", test.value, output)
			}
		})
	}
}

func TestMask(t *testing.T) {
	for _, test := range []struct{ name, value, want string }{
		{"OTEL_EXPORTER_OTLP_LOGS_HEADERS", "a=b", "(masked)"},
		{"OTEL_EXPORTER_OTLP_CERTIFICATE", "-----BEGIN EC PRIVATE KEY-----", "(masked)"},
		{"OTEL_EXPORTER_OTLP_CERTIFICATE", "/etc/ca.pem", "/etc/ca.pem"},
		{"OTEL_RESOURCE_ATTRIBUTES", "owner=ops@example.com", "owner=ops@example.com"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT", "https://host:4318/otlp", "https://host:4318/otlp"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT", "https://u:p@ss/w@host/?key=k", "https://(masked)@host/?(masked)"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT", "https://host/?user=a@b&key=k", "https://(masked)"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT", "https://host/?host", "https://host/?(masked)"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT", "https://host/0123456789abcdefghij/v1", "https://host/(masked)/v1"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT", "u:p@host:4317", "(masked)@host:4317"},
	} {
		if got := telemetry.Mask(test.name, test.value); got != test.want {
			t.Errorf("Mask(%s, %q) = %q, want %q", test.name, test.value, got, test.want)
		}
	}
}
