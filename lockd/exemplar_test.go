package lockd_test

import (
	"io"
	"net/http"
	"regexp"
	"testing"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// TestMetricsHaveTraceExemplars checks that the request histogram on /metrics links to the traces
// of both commands and queries.
func TestMetricsHaveTraceExemplars(t *testing.T) {
	tier.System(t)
	spans := tracetest.NewSpanRecorder()
	tracer := sdk.NewTracerProvider(sdk.WithSpanProcessor(spans))
	meter := telemetry.Setup(t.Context(), telemetry.Options{Service: "lockd"})
	t.Cleanup(func() { _ = meter.Shutdown(t.Context()) })
	c := testcluster.Start(t, 1, func(_ int, c *lockd.Config) {
		c.TracerProvider, c.MeterProvider, c.Metrics = tracer, meter.MeterProvider, meter.Metrics
	})
	cl := testcluster.NewClient(t, client.Config{Endpoints: c.Endpoints(), Identity: "the-test"})
	if _, err := cl.TryLock(t.Context(), "lock"); err != nil {
		t.Fatal(err)
	}
	if _, err := cl.Get(t.Context(), "lock"); err != nil {
		t.Fatal(err)
	}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodGet,
		"http://"+c.Addresses(0).HTTP+"/metrics", nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Accept", "application/openmetrics-text")
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = response.Body.Close() }()
	body, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	spanNames := map[string]string{}
	for _, s := range spans.Ended() {
		spanNames[s.SpanContext().TraceID().String()] = s.Name()
	}
	for _, method := range []string{"lockd.v1.Lock/Acquire", "lockd.v1.Lock/Get"} {
		pattern := `rpc_server_call_duration_seconds_bucket\{.*rpc_method="` + method + `".*trace_id="(\w+)"`
		match := regexp.MustCompile(pattern).FindSubmatch(body)
		if match == nil || spanNames[string(match[1])] != method {
			t.Errorf("%s: got exemplar %s, want a trace of that method", method, match)
		}
	}
}
