package telemetry_test

import (
	"bytes"
	"encoding/pem"
	"fmt"
	"log/slog"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/observability/telemetry/otlptest"
	"github.com/lockd/lockd/internal/test/tier"
)

func recordSpanAndCount(t *testing.T, to *telemetry.Telemetry) {
	t.Helper()
	ctx, span := to.TracerProvider.Tracer("test").Start(t.Context(), "one")
	span.End()
	count, err := to.MeterProvider.Meter("test").Int64Counter("lockd.test.count")
	if err != nil {
		t.Fatal(err)
	}
	count.Add(ctx, 1)
}

// exportAll exports a span, a metric and a log record with settings such as "PROTOCOL=grpc", whose
// names lack the prefix OTEL_EXPORTER_OTLP_. It returns Telemetry.Err.
func exportAll(t *testing.T, settings string) error {
	t.Helper()
	vars := map[string]string{
		"OTEL_TRACES_EXPORTER": "otlp", "OTEL_METRICS_EXPORTER": "otlp", "OTEL_LOGS_EXPORTER": "otlp",
		"OTEL_TRACES_SAMPLER": "always_on",
	}
	for pair := range strings.FieldsSeq(settings) {
		name, value, _ := strings.Cut(pair, "=")
		vars["OTEL_EXPORTER_OTLP_"+name] = value
	}
	setEnv(t, vars)
	environ := os.Environ()
	logs := slog.NewTextHandler(new(bytes.Buffer), nil)
	got := telemetry.Setup(t.Context(), telemetry.Options{Service: "lockd", Logs: logs})
	if diff := cmp.Diff(environ, os.Environ()); diff != "" {
		t.Errorf("Setup changed the environment of child processes:\n%s", diff)
	}
	recordSpanAndCount(t, got)
	got.Logger.InfoContext(t.Context(), "test message")
	_ = got.Shutdown(t.Context()) // the callers check what has arrived
	return got.Err
}

func TestEndpointFormsExportEverySignal(t *testing.T) {
	tier.System(t)
	const grpc = "PROTOCOL=grpc "
	for _, settings := range []string{
		grpc + "INSECURE=true ENDPOINT=127.0.0.1:$PORT",
		grpc + "INSECURE=TRUE ENDPOINT=localhost:$PORT",
		grpc + "INSECURE=true ENDPOINT=[::ffff:127.0.0.1]:$PORT",
		grpc + "INSECURE=true ENDPOINT=dns:///127.0.0.1:$PORT",
		grpc + "INSECURE=true ENDPOINT=dns:127.0.0.1:$PORT",
		grpc + "INSECURE=true ENDPOINT=passthrough:///127.0.0.1:$PORT",
		grpc + "ENDPOINT=http://127.0.0.1:$PORT",
		grpc + "ENDPOINT=unix://$SOCKET",
		grpc + "ENDPOINT=unix:$SOCKET",
		grpc + "ENDPOINT=%invalid TRACES_ENDPOINT=127.0.0.1:$PORT TRACES_INSECURE=true " +
			"METRICS_ENDPOINT=127.0.0.1:$PORT METRICS_INSECURE=true LOGS_ENDPOINT=127.0.0.1:$PORT LOGS_INSECURE=true",
		"ENDPOINT=http://$HTTP LOGS_PROTOCOL=grpc LOGS_ENDPOINT=127.0.0.1:$PORT INSECURE=true",
		"INSECURE=true ENDPOINT=$HTTP",
		"ENDPOINT=http://$HTTP",
	} {
		t.Run("", func(t *testing.T) {
			r := otlptest.Start(t)
			_, port, _ := net.SplitHostPort(r.GRPC)
			var socket string
			if strings.Contains(settings, "$SOCKET") {
				socket = filepath.Join(shortTempDir(t), "otlp")
				r.ListenUnix(t, socket)
			}
			addresses := strings.NewReplacer(
				"$PORT", port, "$SOCKET", socket, "$HTTP", strings.TrimPrefix(r.HTTP, "http://"))
			err := exportAll(t, addresses.Replace(settings))
			if err != nil || len(r.Spans()) != 1 || len(r.Metrics()) != 1 || len(r.Logs()) != 1 {
				t.Errorf("%s: got %d spans, %d metrics, %d logs and error %v; want one of each",
					settings, len(r.Spans()), len(r.Metrics()), len(r.Logs()), err)
			}
		})
	}
}

// shortTempDir returns a directory whose path leaves room for the name of a socket.
func shortTempDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "") //nolint:usetesting // the path of t.TempDir contains the test's name
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = os.RemoveAll(dir) })
	return dir
}

func TestEndpointUsesTLSUnlessItIsTurnedOff(t *testing.T) {
	tier.System(t)
	for _, settings := range []string{
		"ENDPOINT=$GRPC", "ENDPOINT=dns:///$GRPC", "ENDPOINT=https://$GRPC INSECURE=true",
		"PROTOCOL=http/protobuf ENDPOINT=https://$HTTP INSECURE=true",
		"ENDPOINT=$GRPC INSECURE=true TRACES_INSECURE=false METRICS_INSECURE=false LOGS_INSECURE=false",
	} {
		t.Run("", func(t *testing.T) {
			r := otlptest.Start(t) // accepts only plaintext
			addresses := strings.NewReplacer("$GRPC", r.GRPC, "$HTTP", strings.TrimPrefix(r.HTTP, "http://"))
			err := exportAll(t, "PROTOCOL=grpc TIMEOUT=500 "+addresses.Replace(settings))
			if n := len(r.Spans()) + len(r.Metrics()) + len(r.Logs()); err != nil || n != 0 {
				t.Errorf("%s: got %d items in plaintext and error %v, want neither", settings, n, err)
			}
		})
	}
}

func TestHTTPSchemeOverridesTLSSettings(t *testing.T) {
	tier.System(t)
	server := httptest.NewTLSServer(nil)
	server.Close()
	ca := filepath.Join(t.TempDir(), "ca.pem")
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	if err := os.WriteFile(ca, certificate, 0o600); err != nil {
		t.Fatal(err)
	}
	for _, protocol := range []string{"grpc", "http/protobuf"} {
		for setting, value := range map[string]string{"INSECURE": "false", "CERTIFICATE": ca} {
			t.Run(protocol+"/"+setting, func(t *testing.T) {
				r := otlptest.Start(t) // accepts only plaintext
				address := r.HTTP
				if protocol == "grpc" {
					address = "http://" + r.GRPC
				}
				err := exportAll(t, setting+"="+value+" PROTOCOL="+protocol+" ENDPOINT="+address)
				if len(r.Spans()) != 1 || len(r.Metrics()) != 1 || len(r.Logs()) != 1 {
					t.Errorf("got %d spans, %d metrics and %d logs in plaintext, want one of each",
						len(r.Spans()), len(r.Metrics()), len(r.Logs()))
				}
				want := "OTEL_EXPORTER_OTLP_" + setting + " is ignored, because the scheme http"
				if got := fmt.Sprint(err); strings.Count(got, want) != 1 {
					t.Errorf("got error %q, want %q once", got, want)
				}
			})
		}
	}
}

func TestInvalidEndpointNamesTheCauseForEverySignal(t *testing.T) {
	for settings, want := range map[string]string{
		"ENDPOINT=127.0.0.1:1":                       "requires a scheme; add http://",
		"ENDPOINT=dns:///127.0.0.1:1":                "set OTEL_EXPORTER_OTLP_PROTOCOL=grpc",
		"ENDPOINT=http://":                           "use a URL such as",
		"ENDPOINT=http://::1:23999":                  "use brackets, as in http://[::1]:23999",
		"PROTOCOL=grpc ENDPOINT=::1:23999":           "use brackets, as in [::1]:23999",
		"PROTOCOL=grpc ENDPOINT=4317":                "use HOST:PORT",
		"PROTOCOL=grpc ENDPOINT=tcp://127.0.0.1:1":   "use HOST:PORT",
		"PROTOCOL=grpc ENDPOINT=127.0.0.1:1/v1/logs": "use HOST:PORT",
	} {
		t.Run("", func(t *testing.T) {
			if got := fmt.Sprint(exportAll(t, settings)); strings.Count(got, want) != 3 {
				t.Errorf("%s: got %q, want %q for each signal", settings, got, want)
			}
		})
	}
}

func TestPrometheusHostMayBeAnIPv6Address(t *testing.T) {
	tier.System(t)
	setEnv(t, map[string]string{
		"OTEL_METRICS_EXPORTER":         "prometheus",
		"OTEL_EXPORTER_PROMETHEUS_HOST": "::ffff:127.0.0.1",
		"OTEL_EXPORTER_PROMETHEUS_PORT": "0",
	})
	setup(t, telemetry.Options{Service: "lockd"})
}

// TestHTTPExportToGRPCPortSuggestsProtocol also checks that the hint is limited to a port that
// accepts the connection.
func TestHTTPExportToGRPCPortSuggestsProtocol(t *testing.T) {
	tier.System(t)
	const hint = "set OTEL_EXPORTER_OTLP_PROTOCOL=grpc"
	grpcPort := otlptest.Start(t).GRPC
	closed := httptest.NewServer(nil)
	closed.Close()
	for _, test := range []struct {
		exporter, endpoint string
		wantHint           bool
	}{
		{"OTEL_TRACES_EXPORTER", "http://" + grpcPort, true},
		{"OTEL_METRICS_EXPORTER", "http://" + grpcPort, true},
		{"OTEL_TRACES_EXPORTER", "https://" + grpcPort, false},
		{"OTEL_TRACES_EXPORTER", closed.URL, false},
	} {
		vars := map[string]string{
			"OTEL_TRACES_EXPORTER": "none", "OTEL_EXPORTER_OTLP_ENDPOINT": test.endpoint,
			"OTEL_EXPORTER_OTLP_TIMEOUT": "3000",
		}
		vars[test.exporter] = "otlp"
		setEnv(t, vars)
		got := setup(t, telemetry.Options{Service: "lockd", Command: true})
		recordSpanAndCount(t, got)
		err := got.Shutdown(t.Context())
		if err == nil || strings.Contains(err.Error(), hint) != test.wantHint {
			t.Errorf("%+v: got error %v", test, err)
		}
	}
}
