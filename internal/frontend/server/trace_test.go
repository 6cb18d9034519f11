package server_test

import (
	"context"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/attribute"
	sdk "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestTraces checks that the spans of a command form one trace from the client, via a follower and
// the leader, to the log and the state machine.
func TestTraces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		exporter := tracetest.NewInMemoryExporter()
		provider := sdk.NewTracerProvider(sdk.WithSyncer(exporter))
		defer func() {
			if err := provider.Shutdown(context.WithoutCancel(t.Context())); err != nil {
				t.Error(err)
			}
		}()
		cluster := newTestCluster(t, 2, func(o *server.Options) { o.Tracer = provider.Tracer("lockd") })
		c := cluster.connect(1)
		ref := c.openSession(1)
		exporter.Reset()
		m := c.newAcquire(ref, 1, 0, "jobs/a")
		m.Trace = make(wire.TraceContext, 25)
		for i := range m.Trace {
			m.Trace[i] = byte(i + 1)
		}
		m.Trace[24] = 1
		c.call(m, wire.Granted)
		get := &wire.Get{ID: c.nextID(), Trace: m.Trace, Name: "jobs/a"}
		c.send(get)
		expect[*wire.LockReply](c)
		synctest.Wait()

		spans := exporter.GetSpans()
		find := func(name string) tracetest.SpanStub {
			t.Helper()
			i := slices.IndexFunc(spans, func(s tracetest.SpanStub) bool { return s.Name == name })
			if i < 0 {
				t.Fatalf("span %s not found among %d spans", name, len(spans))
			}
			if id := spans[i].SpanContext.TraceID(); id != trace.TraceID(m.Trace[:16]) {
				t.Errorf("span %s has trace ID %v, want the client's", name, id)
			}
			return spans[i]
		}
		acquire, read := find("lockd.v1.Lock/Acquire"), find("lockd.v1.Lock/Get")
		for _, s := range []tracetest.SpanStub{acquire, read} {
			if s.Parent.SpanID() != trace.SpanID(m.Trace[16:24]) || s.SpanKind != trace.SpanKindServer ||
				!s.Parent.IsRemote() {
				t.Errorf("got %+v, want a server span under the client's span", s)
			}
		}
		propose := find("raft.propose")
		if propose.Parent.SpanID() != acquire.SpanContext.SpanID() {
			t.Errorf("raft.propose has parent %v, want the request's span", propose.Parent.SpanID())
		}
		for _, name := range []string{"raft.replicate", "fsm.apply"} {
			if s := find(name); s.Parent.SpanID() != propose.SpanContext.SpanID() ||
				s.EndTime.Sub(s.StartTime) > time.Second {
				t.Errorf("got %+v, want a short child span of raft.propose", s)
			}
		}
		attributes := map[string]string{}
		for _, a := range acquire.Attributes {
			attributes[string(a.Key)] = a.Value.String()
		}
		if attributes["lockd.lock.name"] != "jobs/a" || attributes["lockd.outcome"] != "granted" ||
			attributes["lockd.token"] == "" {
			t.Errorf("got attributes %v, want the lock name, outcome and token", attributes)
		}
	})
}

func TestFailedSpanHasErrorType(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		recorder := tracetest.NewSpanRecorder()
		cluster := newTestCluster(t, 1, func(o *server.Options) {
			o.Tracer = sdk.NewTracerProvider(sdk.WithSpanProcessor(recorder)).Tracer("lockd")
		})
		c := cluster.connect(0)
		m := c.newAcquire(c.openSession(1), 1, 0, "a")
		m.Options = []wire.Option{{Tag: 50}}
		c.send(m)
		c.expectFailure()
		synctest.Wait()
		spans := recorder.Ended()
		got := spans[len(spans)-1].Attributes()
		if want := attribute.String("error.type", "UNSUPPORTED"); !slices.Contains(got, want) {
			t.Errorf("got attributes %v, want %v", got, want)
		}
	})
}

// TestTraceIsPropagatedWithoutTracer checks that a follower without a tracer forwards the client's
// trace context.
func TestTraceIsPropagatedWithoutTracer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		exporter := tracetest.NewInMemoryExporter()
		provider := sdk.NewTracerProvider(sdk.WithSyncer(exporter))
		cluster := newTestCluster(t, 2, func(o *server.Options) {
			if o.PeerID == peerID(0) {
				o.Tracer = provider.Tracer("lockd")
			}
		})
		c := cluster.connect(1)
		ref := c.openSession(1)
		exporter.Reset()
		m := c.newAcquire(ref, 1, 0, "a")
		m.Trace = append(wire.TraceContext{9}, make([]byte, 24)...)
		m.Trace[23], m.Trace[24] = 7, 1
		c.call(m, wire.Granted)
		synctest.Wait()
		for _, s := range exporter.GetSpans() {
			if s.Name == "raft.propose" && s.Parent.SpanID() == trace.SpanID(m.Trace[16:24]) {
				return
			}
		}
		t.Errorf("got %+v, want raft.propose under the client's span", exporter.GetSpans())
	})
}

// TestRequestsHaveMethodNames checks that every request type has a name for spans and metrics.
func TestRequestsHaveMethodNames(t *testing.T) {
	for kind := wire.TypeOpen; kind <= wire.TypeWatch; kind++ {
		if defined := !strings.HasPrefix(kind.String(), "type 0x"); defined != (request.MethodName(kind) != "") {
			t.Errorf("MethodName(%s) = %q, want a name if and only if the request type is defined",
				kind, request.MethodName(kind))
		}
	}
}
