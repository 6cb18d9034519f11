package telemetry_test

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/slogtest"
	"time"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/observability/telemetry/otlptest"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/test/tier"
)

// setEnv clears all OTEL_ variables and then sets the given ones for the duration of the test.
func setEnv(t *testing.T, vars map[string]string) {
	t.Helper()
	for _, pair := range os.Environ() {
		if name, _, _ := strings.Cut(pair, "="); strings.HasPrefix(name, "OTEL_") {
			t.Setenv(name, "")
		}
	}
	for name, value := range vars {
		t.Setenv(name, value)
	}
}

func setup(t *testing.T, o telemetry.Options) *telemetry.Telemetry {
	t.Helper()
	got := telemetry.Setup(t.Context(), o)
	if got.Err != nil {
		t.Fatal(got.Err)
	}
	t.Cleanup(func() { _ = got.Shutdown(context.Background()) })
	return got
}

func scrape(t *testing.T, h http.Handler, accept string) string {
	t.Helper()
	req := httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil)
	req.Header.Set("Accept", accept)
	w := httptest.NewRecorder()
	h.ServeHTTP(w, req)
	if w.Code != http.StatusOK {
		t.Fatalf("GET /metrics: got %d %s, want 200", w.Code, w.Body)
	}
	return w.Body.String()
}

// TestOTLPExport exports a span, a metric and a log record over each protocol. The receiver must
// get them with the resource attributes from the options and the environment.
func TestOTLPExport(t *testing.T) {
	tier.System(t)
	for _, protocol := range []string{"grpc", "http/protobuf"} {
		t.Run(strings.ReplaceAll(protocol, "/", "+"), func(t *testing.T) {
			receiver := otlptest.Start(t)
			endpoint := receiver.HTTP
			if protocol == "grpc" {
				endpoint = "http://" + receiver.GRPC
			}
			setEnv(t, map[string]string{
				"OTEL_TRACES_EXPORTER": "otlp", "OTEL_METRICS_EXPORTER": "otlp", "OTEL_LOGS_EXPORTER": "OTLP,",
				"OTEL_EXPORTER_OTLP_PROTOCOL": protocol, "OTEL_EXPORTER_OTLP_ENDPOINT": endpoint,
				"OTEL_TRACES_SAMPLER": "always_on", "OTEL_RESOURCE_ATTRIBUTES": "deployment.environment.name=test",
			})
			got := setup(
				t,
				telemetry.Options{
					Service:  "lockd",
					Version:  "1.2.3",
					Instance: "a",
					Logs:     slog.NewTextHandler(new(bytes.Buffer), nil),
				},
			)
			ctx, parent := got.TracerProvider.Tracer("test").Start(t.Context(), "parent")
			_, child := got.TracerProvider.Tracer("test").Start(ctx, "child", trace.WithSpanKind(trace.SpanKindServer),
				trace.WithLinks(trace.Link{
					SpanContext: parent.SpanContext(),
					Attributes:  []attribute.KeyValue{attribute.String("lockd.link", "blocked_by")},
				}),
			)
			count, err := got.MeterProvider.Meter("test").Int64Counter("lockd.test.count")
			if err != nil {
				t.Fatal(err)
			}
			count.Add(ctx, 1)
			got.Logger.InfoContext(ctx, "test message", "what", "this")
			got.Logger.DebugContext(ctx, "below the level of the handler")
			child.End()
			parent.End()
			if err := got.Shutdown(t.Context()); err != nil {
				t.Fatal(err)
			}
			checkSpans(t, receiver.Spans(), parent.SpanContext(), child.SpanContext())
			if list := receiver.Metrics(); len(list) != 1 || list[0].Name != "lockd.test.count" {
				t.Errorf("got metrics %+v, want lockd.test.count", list)
			}
			list := receiver.Logs()
			if len(list) != 1 || list[0].Text != "test message" || list[0].Attributes["what"] != "this" ||
				list[0].TraceID != parent.SpanContext().TraceID().String() {
				t.Errorf("got logs %+v, want the info record with its trace ID", list)
			}
		})
	}
}

func checkSpans(t *testing.T, spans []otlptest.Span, parent, child trace.SpanContext) {
	t.Helper()
	if len(spans) != 2 || spans[0].Name != "child" || spans[1].Name != "parent" {
		t.Fatalf("got spans %+v, want child and parent", spans)
	}
	got := spans[0]
	if got.TraceID != parent.TraceID().String() || got.Parent != parent.SpanID().String() ||
		got.ID != child.SpanID().String() || got.Kind != "SERVER" {
		t.Errorf("got span %+v, want a server span under its parent", got)
	}
	if len(got.Links) != 1 || got.Links[0].ID != parent.SpanID().String() ||
		got.Links[0].Attributes["lockd.link"] != "blocked_by" {
		t.Errorf("got links %+v, want one link to the parent", got.Links)
	}
	for name, want := range map[string]string{
		"service.name": "lockd", "service.version": "1.2.3", "service.instance.id": "a",
		"deployment.environment.name": "test",
	} {
		if got.Resource[name] != want {
			t.Errorf("resource attribute %s = %q, want %q", name, got.Resource[name], want)
		}
	}
}

func TestEnvironmentOverridesServiceName(t *testing.T) {
	tier.System(t)
	receiver := otlptest.Start(t)
	setEnv(t, map[string]string{
		"OTEL_TRACES_EXPORTER":        "otlp",
		"OTEL_EXPORTER_OTLP_ENDPOINT": receiver.HTTP,
		"OTEL_TRACES_SAMPLER":         "always_on",
		"OTEL_SERVICE_NAME":           "locks-eu",
	})
	got := setup(t, telemetry.Options{Service: "lockd"})
	_, span := got.TracerProvider.Tracer("test").Start(t.Context(), "one")
	span.End()
	if err := got.Shutdown(t.Context()); err != nil {
		t.Fatal(err)
	}
	if spans := receiver.Spans(); len(spans) != 1 || spans[0].Resource["service.name"] != "locks-eu" {
		t.Errorf("got spans %+v, want one from service locks-eu", spans)
	}
}

func TestNothingIsExportedByDefault(t *testing.T) {
	setEnv(t, nil)
	got := setup(t, telemetry.Options{Service: "lockd"})
	_, span := got.TracerProvider.Tracer("test").Start(t.Context(), "one")
	if span.IsRecording() || span.SpanContext().IsValid() {
		t.Error("span is recorded without an exporter")
	}
}

// TestEndpointEnablesTraces checks which settings export a span. An endpoint alone must not export
// metrics or logs, which many trace collectors reject.
func TestEndpointEnablesTraces(t *testing.T) {
	tier.System(t)
	for _, test := range []struct {
		vars      string
		wantSpans int
		wantErr   string
	}{
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP", 1, ""},
		{"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT=$HTTP/v1/traces", 1, ""},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=http://$GRPC OTEL_EXPORTER_OTLP_PROTOCOL=grpc", 1, ""},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$GRPC OTEL_EXPORTER_OTLP_PROTOCOL=grpc OTEL_EXPORTER_OTLP_INSECURE=true", 1, ""},
		{"OTEL_EXPORTER_OTLP_METRICS_ENDPOINT=$HTTP", 0, ""},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_TRACES_EXPORTER=none", 0, ""},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_SDK_DISABLED=tRUe", 0, ""},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_SDK_DISABLED=FALSE", 1, ""},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_SDK_DISABLED=1", 1, "assuming false"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_SDK_DISABLED=yes", 1, "assuming false"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_SDK_DISABLED=0", 1, "invalid OTEL_SDK_DISABLED"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_EXPORTER_OTLP_PROTOCOL=x", 1, "invalid OTEL_EXPORTER_OTLP_PROTOCOL"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=http://$GRPC OTEL_EXPORTER_OTLP_PROTOCOL=gRPC", 1, ""},
		{
			"OTEL_EXPORTER_OTLP_ENDPOINT=http://$GRPC OTEL_EXPORTER_OTLP_PROTOCOL=grpc " +
				"OTEL_EXPORTER_OTLP_TRACES_PROTOCOL=x", 1, "invalid OTEL_EXPORTER_OTLP_TRACES_PROTOCOL",
		},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_TRACES_EXPORTER=NONE", 0, ""},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_TRACES_EXPORTER=OTLP,otlp,", 1, ""},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_TRACES_EXPORTER=zipkin", 1, "invalid OTEL_TRACES_EXPORTER"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_TRACES_EXPORTER=zipkin,otlp", 1, "invalid OTEL_TRACES_EXPORTER"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_TRACES_EXPORTER=otlp,none", 0, "invalid OTEL_TRACES_EXPORTER"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_TRACES_SAMPLER=Always_Off", 0, ""},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_BSP_MAX_QUEUE_SIZE=-1", 1, "invalid OTEL_BSP_MAX_QUEUE_SIZE"},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$HTTP OTEL_EXPORTER_OTLP_TIMEOUT=0", 1, ""},
		{"OTEL_EXPORTER_OTLP_ENDPOINT=$GRPC", 0, "invalid OTEL_EXPORTER_OTLP_ENDPOINT"},
	} {
		for _, command := range []bool{false, true} {
			receiver := otlptest.Start(t)
			vars := map[string]string{"OTEL_TRACES_SAMPLER": "always_on"}
			addresses := strings.NewReplacer("$HTTP", receiver.HTTP, "$GRPC", receiver.GRPC)
			for pair := range strings.FieldsSeq(addresses.Replace(test.vars)) {
				name, value, _ := strings.Cut(pair, "=")
				vars[name] = value
			}
			setEnv(t, vars)
			got := telemetry.Setup(t.Context(), telemetry.Options{Service: "lockd", Command: command})
			_, span := got.TracerProvider.Tracer("test").Start(t.Context(), "one")
			span.End()
			count, err := got.MeterProvider.Meter("test").Int64Counter("lockd.test.count")
			if err != nil {
				t.Fatal(err)
			}
			count.Add(t.Context(), 1)
			if err := got.Shutdown(t.Context()); err != nil {
				t.Errorf("%s: Shutdown: %v", test.vars, err)
			}
			if len(receiver.Spans()) != test.wantSpans || len(receiver.Metrics()) != 0 ||
				(got.Err != nil) != (test.wantErr != "") || !strings.Contains(fmt.Sprint(got.Err), test.wantErr) {
				t.Errorf("%+v, command %t: got %d spans, %d metrics and error %v",
					test, command, len(receiver.Spans()), len(receiver.Metrics()), got.Err)
			}
		}
	}
}

// TestExporterListsAndJSON sends spans and metrics to two exporters, with keywords in mixed case.
func TestExporterListsAndJSON(t *testing.T) {
	tier.System(t)
	var mu sync.Mutex
	encodings := map[string]string{}
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		mu.Lock()
		defer mu.Unlock()
		encodings[r.URL.Path] = r.Header.Get("Content-Type") + " " + r.Header.Get("Content-Encoding")
	}))
	defer collector.Close()
	setEnv(t, map[string]string{
		"OTEL_TRACES_EXPORTER": "otlp,console", "OTEL_METRICS_EXPORTER": " Console , OTLP",
		"OTEL_EXPORTER_OTLP_TIMEOUT": "0", "OTEL_EXPORTER_OTLP_ENDPOINT": collector.URL,
		"OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": " ", "OTEL_EXPORTER_OTLP_PROTOCOL": "HTTP/JSON",
		"OTEL_EXPORTER_OTLP_COMPRESSION": "GZip", "OTEL_TRACES_SAMPLER": "ALWAYS_ON",
	})
	environ := os.Environ()
	stderr, err := os.Create(filepath.Join(t.TempDir(), "stderr"))
	if err != nil {
		t.Fatal(err)
	}
	defer func(original *os.File) { os.Stderr = original }(os.Stderr)
	os.Stderr = stderr
	got := telemetry.Setup(t.Context(), telemetry.Options{Service: "lockd", Command: true})
	if diff := cmp.Diff(environ, os.Environ()); diff != "" {
		t.Errorf("Setup changed the environment of child processes:\n%s", diff)
	}
	if want := "metrics are sent as http/protobuf"; !strings.Contains(fmt.Sprint(got.Err), want) {
		t.Errorf("got error %v, want %q", got.Err, want)
	}
	_, span := got.TracerProvider.Tracer("test").Start(t.Context(), "test-span")
	span.End()
	count, err := got.MeterProvider.Meter("test").Int64Counter("test-count")
	if err != nil {
		t.Fatal(err)
	}
	count.Add(t.Context(), 1)
	if err := errors.Join(got.Shutdown(t.Context()), stderr.Close()); err != nil {
		t.Fatal(err)
	}
	mu.Lock()
	defer mu.Unlock()
	want := map[string]string{"/v1/traces": "application/json gzip", "/v1/metrics": "application/x-protobuf gzip"}
	if diff := cmp.Diff(want, encodings); diff != "" {
		t.Errorf("requests differ:\n%s", diff)
	}
	console, err := os.ReadFile(stderr.Name())
	if err != nil || !bytes.Contains(console, []byte("test-span")) || !bytes.Contains(console, []byte("test-count")) {
		t.Errorf("got console output %q and error %v, want the span and the counter", console, err)
	}
}

func TestSampler(t *testing.T) {
	tier.System(t)
	const ratio = "parentbased_traceidratio"
	parent := trace.NewSpanContext(
		trace.SpanContextConfig{
			TraceID:    trace.TraceID{1},
			SpanID:     trace.SpanID{2},
			TraceFlags: trace.FlagsSampled,
			Remote:     true,
		},
	)
	for _, test := range []struct {
		name, sampler, argument string
		parent                  trace.SpanContext
		inRange                 func(int) bool // checks the number of sampled spans out of 10,000
	}{
		{"default", "", "", trace.SpanContext{}, func(n int) bool { return n == 10_000 }},
		{"unsampled parent", "", "", parent.WithTraceFlags(0), func(n int) bool { return n == 0 }},
		{"ratio", ratio, "0.01", trace.SpanContext{}, func(n int) bool { return n > 20 && n < 400 }},
		{"sampled parent", ratio, "0.01", parent, func(n int) bool { return n == 10_000 }},
	} {
		t.Run(test.name, func(t *testing.T) {
			receiver := otlptest.Start(t)
			setEnv(t, map[string]string{
				"OTEL_EXPORTER_OTLP_ENDPOINT": receiver.HTTP,
				"OTEL_TRACES_SAMPLER":         test.sampler,
				"OTEL_TRACES_SAMPLER_ARG":     test.argument,
			})
			tracer := setup(t, telemetry.Options{Service: "lockd"}).TracerProvider.Tracer("test")
			ctx, n := trace.ContextWithSpanContext(t.Context(), test.parent), 0
			for range 10_000 {
				_, span := tracer.Start(ctx, "one")
				if span.SpanContext().IsSampled() {
					n++
				}
			}
			if !test.inRange(n) {
				t.Errorf("sampled %d of 10,000 spans, which is outside the expected range", n)
			}
		})
	}
}

// TestInvalidEnvironmentIsReported checks that each invalid setting is reported once, and that
// metrics still work.
func TestInvalidEnvironmentIsReported(t *testing.T) {
	for _, test := range []struct{ variable, value, want string }{
		{"OTEL_TRACES_EXPORTER", "zipkin", `invalid OTEL_TRACES_EXPORTER (use none, or one or more of otlp`},
		{"OTEL_METRICS_EXPORTER", "statsd", `invalid OTEL_METRICS_EXPORTER`},
		{"OTEL_LOGS_EXPORTER", "syslog", `invalid OTEL_LOGS_EXPORTER`},
		{"OTEL_SDK_DISABLED", "yes", `invalid OTEL_SDK_DISABLED (use true or false)`},
		{"OTEL_TRACES_SAMPLER", "often", `invalid OTEL_TRACES_SAMPLER (use one of always_on`},
		{"OTEL_TRACES_SAMPLER_ARG", "0.5", `OTEL_TRACES_SAMPLER_ARG has no effect; set OTEL_TRACES_SAMPLER=`},
		{"OTEL_RESOURCE_ATTRIBUTES", "nothing", `OTEL_RESOURCE_ATTRIBUTES: `},
		{"OTEL_EXPORTER_OTLP_PROTOCOL", "udp", `invalid OTEL_EXPORTER_OTLP_PROTOCOL (use one of grpc`},
		{"OTEL_EXPORTER_OTLP_COMPRESSION", "zstd", `OTEL_EXPORTER_OTLP_COMPRESSION is set to an invalid value`},
		{"OTEL_EXPORTER_OTLP_INSECURE", "1", `invalid OTEL_EXPORTER_OTLP_INSECURE (use true or false)`},
		{"OTEL_EXPORTER_OTLP_TIMEOUT", "10s", `invalid OTEL_EXPORTER_OTLP_TIMEOUT (`},
		{"OTEL_METRIC_EXPORT_INTERVAL", "-1", `invalid OTEL_METRIC_EXPORT_INTERVAL`},
		{"OTEL_BSP_SCHEDULE_DELAY", "0", `invalid OTEL_BSP_SCHEDULE_DELAY (use a whole number`},
		{"OTEL_EXPORTER_OTLP_HEADERS", "a", `invalid OTEL_EXPORTER_OTLP_HEADERS (`},
		{"OTEL_METRICS_EXEMPLAR_FILTER", "all", `invalid OTEL_METRICS_EXEMPLAR_FILTER`},
		{"OTEL_EXPORTER_OTLP_METRICS_PROTOCOL", "x", `invalid OTEL_EXPORTER_OTLP_METRICS_PROTOCOL`},
	} {
		t.Run(test.variable, func(t *testing.T) {
			vars := map[string]string{
				"OTEL_TRACES_EXPORTER":        "otlp",
				"OTEL_METRICS_EXPORTER":       "otlp",
				"OTEL_EXPORTER_OTLP_ENDPOINT": "https://127.0.0.1:1",
			}
			vars[test.variable] = test.value
			setEnv(t, vars)
			got := telemetry.Setup(t.Context(), telemetry.Options{Service: "lockd", Logs: slog.DiscardHandler})
			canceled, cancel := context.WithCancel(t.Context())
			cancel() // there is no collector to wait for
			defer func() { _ = got.Shutdown(canceled) }()
			if got.Err == nil || !strings.HasPrefix(got.Err.Error(), test.want) ||
				strings.Contains(got.Err.Error(), "\n") {
				t.Errorf("got error %v, want a single line starting with %s", got.Err, test.want)
			}
			count, err := got.MeterProvider.Meter("test").Int64Counter("lockd.test.count")
			if err != nil {
				t.Fatal(err)
			}
			count.Add(t.Context(), 1)
			if text := scrape(t, got.Metrics, "text/plain"); !strings.Contains(text, "lockd_test_count_total") {
				t.Error("counter is missing from /metrics")
			}
		})
	}
}

// TestCommandOpensNoPrometheusPort checks that a CLI command ignores the prometheus exporter, which
// is intended for its child process.
func TestCommandOpensNoPrometheusPort(t *testing.T) {
	tier.System(t)
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	_, port, err := net.SplitHostPort(listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	setEnv(
		t,
		map[string]string{
			"OTEL_METRICS_EXPORTER":         "prometheus",
			"OTEL_EXPORTER_PROMETHEUS_HOST": "127.0.0.1",
			"OTEL_EXPORTER_PROMETHEUS_PORT": port,
		},
	)
	setup(t, telemetry.Options{Service: "lockd", Command: true})
	if got := telemetry.Setup(t.Context(), telemetry.Options{Service: "lockd"}); got.Err == nil {
		t.Error("Setup for a service did not report that the port is in use")
	}
}

func TestMetricHasRoomForEveryJob(t *testing.T) {
	setEnv(t, nil)
	got := setup(t, telemetry.Options{Service: "lockd"})
	gauge, err := got.MeterProvider.Meter("test").Int64Gauge("job")
	if err != nil {
		t.Fatal(err)
	}
	const jobs = locktypes.MaxJobs + locktypes.MaxPrefixJobs
	for i := range jobs {
		gauge.Record(t.Context(), 1, metric.WithAttributes(attribute.Int("name", i)))
	}
	if n := strings.Count(scrape(t, got.Metrics, "text/plain"), "\njob{name="); n != jobs {
		t.Errorf("got %d series, want %d", n, jobs)
	}
}

// TestPrometheusHandlerWorksByDefault also checks that the metric names follow the Prometheus
// conventions.
func TestPrometheusHandlerWorksByDefault(t *testing.T) {
	setEnv(t, nil)
	got := setup(t, telemetry.Options{Service: "lockd", Version: "1.2.3"})
	histogram, err := got.MeterProvider.Meter("test").Float64Histogram("lockd.lock.wait.duration", metric.WithUnit("s"))
	if err != nil {
		t.Fatal(err)
	}
	histogram.Record(t.Context(), 0.003, metric.WithAttributes(attribute.String("lockd.lock.class", "jobs/")))
	text := scrape(t, got.Metrics, "text/plain")
	for _, want := range []string{
		`lockd_lock_wait_duration_seconds_count{lockd_lock_class="jobs/"} 1`,
		`service_version="1.2.3"`, "go_goroutines ", "process_open_fds ",
	} {
		if !strings.Contains(text, want) {
			t.Errorf("/metrics does not contain %q", want)
		}
	}
}

func TestPrometheusHandlerServesExemplars(t *testing.T) {
	tier.System(t)
	receiver := otlptest.Start(t)
	setEnv(
		t,
		map[string]string{
			"OTEL_TRACES_EXPORTER":        "otlp",
			"OTEL_EXPORTER_OTLP_ENDPOINT": receiver.HTTP,
			"OTEL_TRACES_SAMPLER":         "always_on",
		},
	)
	got := setup(t, telemetry.Options{Service: "lockd"})
	histogram, err := got.MeterProvider.Meter("test").Float64Histogram("lockd.lock.wait.duration", metric.WithUnit("s"))
	if err != nil {
		t.Fatal(err)
	}
	ctx, span := got.TracerProvider.Tracer("test").Start(t.Context(), "wait")
	histogram.Record(ctx, 0.003)
	if text := scrape(t, got.Metrics, "application/openmetrics-text"); !strings.Contains(text,
		`trace_id="`+span.SpanContext().TraceID().String()) {
		t.Errorf("/metrics has no exemplar for the span:\n%s", text)
	}
}

func TestDisabledSDKExportsNothingButServesMetrics(t *testing.T) {
	tier.System(t)
	receiver := otlptest.Start(t)
	setEnv(
		t,
		map[string]string{
			"OTEL_SDK_DISABLED":           "true",
			"OTEL_METRICS_EXPORTER":       "otlp",
			"OTEL_TRACES_EXPORTER":        "otlp",
			"OTEL_EXPORTER_OTLP_ENDPOINT": receiver.HTTP,
			"OTEL_TRACES_SAMPLER":         "always_on",
		},
	)
	got := setup(t, telemetry.Options{Service: "lockd"})
	_, span := got.TracerProvider.Tracer("test").Start(t.Context(), "one")
	if span.IsRecording() {
		t.Error("span is recorded although the SDK is disabled")
	}
	span.End()
	count, err := got.MeterProvider.Meter("test").Int64Counter("lockd.test.count")
	if err != nil {
		t.Fatal(err)
	}
	count.Add(t.Context(), 1)
	if text := scrape(t, got.Metrics, "text/plain"); !strings.Contains(text, "lockd_test_count_total 1") {
		t.Errorf("/metrics lacks the application's metrics:\n%s", text)
	}
	if err := got.Shutdown(t.Context()); err != nil || len(receiver.Spans()) != 0 {
		t.Errorf("Shutdown = %v with %d spans exported; want nil and 0", err, len(receiver.Spans()))
	}
	if exported := receiver.Metrics(); len(exported) != 0 {
		t.Errorf("got exported metrics %v, want none", exported)
	}
}

// TestUnresponsiveCollectorDoesNotBlock uses a collector that accepts connections but never
// responds.
func TestUnresponsiveCollectorDoesNotBlock(t *testing.T) {
	tier.System(t)
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = listener.Close() }()
	setEnv(t, map[string]string{
		"OTEL_TRACES_EXPORTER":        "otlp",
		"OTEL_EXPORTER_OTLP_ENDPOINT": "http://" + listener.Addr().String(),
		"OTEL_TRACES_SAMPLER":         "always_on",
	})
	got := setup(t, telemetry.Options{Service: "lockd"})
	for range 10_000 { // overflows the queue
		_, span := got.TracerProvider.Tracer("test").Start(t.Context(), "one")
		span.End()
	}
	ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
	defer cancel()
	if err := got.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Shutdown = %v, want %v", err, context.DeadlineExceeded)
	}
}

// TestShutdownAbortsExports checks that no export continues after Shutdown has given up.
func TestShutdownAbortsExports(t *testing.T) {
	tier.System(t)
	started, aborted := make(chan struct{}), make(chan struct{})
	collector := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		_, _ = io.Copy(io.Discard, r.Body) // the server detects a disconnect only after the body
		close(started)
		select {
		case <-r.Context().Done():
			close(aborted)
		case <-t.Context().Done():
		}
	}))
	t.Cleanup(collector.Close)
	setEnv(t, map[string]string{
		"OTEL_EXPORTER_OTLP_ENDPOINT": collector.URL,
		"OTEL_EXPORTER_OTLP_TIMEOUT":  "3600000",
		"OTEL_BSP_EXPORT_TIMEOUT":     "3600000",
		"OTEL_BSP_SCHEDULE_DELAY":     "1",
	})
	got := setup(t, telemetry.Options{Service: "lockd", Command: true})
	_, span := got.TracerProvider.Tracer("test").Start(t.Context(), "one")
	span.End()
	<-started
	ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
	defer cancel()
	if err := got.Shutdown(ctx); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("Shutdown = %v, want %v", err, context.DeadlineExceeded)
	}
	select {
	case <-aborted:
	case <-time.After(30 * time.Second):
		t.Error("the export continues after Shutdown")
	}
}

func TestExportErrorStaysWithItsTelemetry(t *testing.T) {
	setEnv(t, map[string]string{"OTEL_EXPORTER_OTLP_ENDPOINT": "http://127.0.0.1:1"})
	failing := setup(t, telemetry.Options{Service: "lockd", Command: true})
	setEnv(t, nil)
	other := setup(t, telemetry.Options{Service: "lockd", Command: true})
	_, span := failing.TracerProvider.Tracer("test").Start(t.Context(), "one")
	span.End()
	if err := failing.Shutdown(t.Context()); err == nil {
		t.Error("Shutdown did not report the failed export")
	}
	if err := other.Shutdown(t.Context()); err != nil {
		t.Errorf("Shutdown without an exporter = %v, want nil", err)
	}
}

func TestSDKErrorsAreLogged(t *testing.T) {
	setEnv(t, map[string]string{
		"OTEL_TRACES_EXPORTER":        "otlp",
		"OTEL_EXPORTER_OTLP_ENDPOINT": "http://127.0.0.1:1",
		"OTEL_TRACES_SAMPLER":         "always_on",
		"OTEL_EXPORTER_OTLP_TIMEOUT":  "100",
		"OTEL_BSP_SCHEDULE_DELAY":     "1",
	})
	logged := make(chan string, 16)
	got := setup(t, telemetry.Options{Service: "lockd", Logs: slog.NewTextHandler(lineWriter(logged), nil)})
	_, span := got.TracerProvider.Tracer("test").Start(t.Context(), "one")
	span.End()
	line := <-logged
	if !strings.Contains(line, `level=WARN msg="telemetry failed" error=`) || !strings.Contains(line, "127.0.0.1:1:") {
		t.Errorf("got log line %q, want a warning about the collector", line)
	}
}

type lineWriter chan string

func (l lineWriter) Write(b []byte) (int, error) {
	select {
	case l <- string(b):
	default: // drop the line if the buffer is full
	}
	return len(b), nil
}

func TestLogHandlerAddsSpanIDs(t *testing.T) {
	var out bytes.Buffer
	logger := slog.New(telemetry.LogHandler(slog.NewJSONHandler(&out, nil)))
	span := trace.NewSpanContext(trace.SpanContextConfig{TraceID: trace.TraceID{0xab}, SpanID: trace.SpanID{0xcd}})
	logger.InfoContext(trace.ContextWithSpanContext(t.Context(), span), "with")
	logger.InfoContext(t.Context(), "without")
	var withSpan, withoutSpan map[string]any
	decoder := json.NewDecoder(&out)
	if err := errors.Join(decoder.Decode(&withSpan), decoder.Decode(&withoutSpan)); err != nil {
		t.Fatal(err)
	}
	if withSpan["trace_id"] != span.TraceID().String() || withSpan["span_id"] != span.SpanID().String() {
		t.Errorf("got record %v, want the trace and span IDs", withSpan)
	}
	if _, ok := withoutSpan["trace_id"]; ok {
		t.Errorf("got record %v, want no trace ID", withoutSpan)
	}
}

func TestLogHandlerConformance(t *testing.T) {
	var out bytes.Buffer
	results := func() []map[string]any {
		var all []map[string]any
		for decoder := json.NewDecoder(&out); ; {
			var record map[string]any
			if err := decoder.Decode(&record); err != nil {
				return all
			}
			all = append(all, record)
		}
	}
	if err := slogtest.TestHandler(telemetry.LogHandler(slog.NewJSONHandler(&out, nil)), results); err != nil {
		t.Error(err)
	}
}
