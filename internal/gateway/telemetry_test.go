package gateway_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strconv"
	"testing"

	"github.com/google/go-cmp/cmp"
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/test/testcluster"
)

func startTraced(t *testing.T, config client.Config) (*gateway.Gateway, *tracetest.SpanRecorder) {
	t.Helper()
	spans := tracetest.NewSpanRecorder()
	config.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(spans))
	return start(t, gateway.Options{Client: config}), spans
}

func byKey(attributes []attribute.KeyValue) map[string]string {
	m := map[string]string{}
	for _, a := range attributes {
		m[string(a.Key)] = fmt.Sprint(a.Value.AsInterface())
	}
	return m
}

func TestOnlyFailuresHaveAnErrorType(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster) {
		for _, test := range []struct {
			protocol          gateway.Protocol
			err               error
			result, errorType string
		}{
			{gateway.Redis, nil, "ok", ""},
			{gateway.Redis, client.ErrInvalid, "rejected", ""},
			{gateway.Redis, client.ErrForbidden, "denied", "FORBIDDEN"},
			{gateway.Kubernetes, client.ErrForbidden, "denied", ""},
			{gateway.Kubernetes, client.ErrOverloaded, "unavailable", ""},
			{gateway.Kubernetes, gateway.ErrOutcomeUnknown, "unavailable", "UNCERTAIN"},
		} {
			config, reader := clientConfig(c), sdkmetric.NewManualReader()
			config.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
			g, spans := startTraced(t, config)
			_, end := g.StartRequest(t.Context(), test.protocol, "get")
			end(test.err)
			var data metricdata.ResourceMetrics
			if err := reader.Collect(t.Context(), &data); err != nil {
				t.Fatal(err)
			}
			span, scope := spans.Ended()[0], data.ScopeMetrics[0]
			histogram, ok := scope.Metrics[0].Data.(metricdata.Histogram[float64])
			if !ok || scope.Scope.Version == "" || span.InstrumentationScope().Version == "" {
				t.Fatalf("got %+v and %+v, want a histogram and versions", scope, span.InstrumentationScope())
			}
			labels, attributes := byKey(histogram.DataPoints[0].Attributes.ToSlice()), byKey(span.Attributes())
			got := []any{
				labels["result"], attributes["lockd.outcome"], labels["error.type"], attributes["error.type"],
				span.Status().Code == codes.Error,
			}
			want := []any{test.result, test.result, test.errorType, test.errorType, test.errorType != ""}
			if diff := cmp.Diff(want, got); diff != "" {
				t.Errorf("%s, %v (-want +got):\n%s", test.protocol, test.err, diff)
			}
		}
	})
}

type addressedConn struct{ net.Conn }

func (addressedConn) RemoteAddr() net.Addr { return &net.TCPAddr{IP: net.IPv6loopback, Port: 1} }
func (addressedConn) LocalAddr() net.Addr  { return &net.TCPAddr{IP: net.IPv6loopback, Port: 2} }

func TestSpanAttributes(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster) {
		g, spans := startTraced(t, clientConfig(c))
		ctx, end := g.StartRequest(gateway.WithConn(t.Context(), addressedConn{}), gateway.Redis, "set")
		end(g.Do(ctx, &gateway.Caller{Protocol: gateway.Redis}, put("job", "secret")))
		key, _ := newUser(t, c, "").get("job")

		ctx, end = g.StartRequest(t.Context(), gateway.Kubernetes, "get")
		request := httptest.NewRequestWithContext(ctx, http.MethodGet, "/a%ff", nil)
		gateway.TraceHTTP(ctx, httptest.NewRecorder(), request).WriteHeader(http.StatusNotFound)
		end(nil)

		got := map[string]map[string]string{}
		for _, span := range spans.Ended() {
			got[span.Name()] = byKey(span.Attributes())
		}
		want := map[string]map[string]string{
			"redis set": {
				"rpc.system.name": "redis", "rpc.method": "set", "client.address": "::1", "client.port": "1",
				"network.peer.address": "::1", "network.peer.port": "1",
				"network.local.address": "::1", "network.local.port": "2",
				"lockd.lock.name": "job", "lockd.token": strconv.FormatUint(key.Token, 10), "lockd.outcome": "ok",
			},
			"kubernetes get": {
				"http.request.method": "GET", "http.response.status_code": "404", "url.scheme": "http",
				"url.path": "/a%ff", "network.protocol.version": "1.1", "lockd.outcome": "ok",
			},
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Errorf("spans (-want +got):\n%s", diff)
		}
	})
}
