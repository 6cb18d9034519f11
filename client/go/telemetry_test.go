package client_test

import (
	"context"
	"math"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/attribute"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	"go.opentelemetry.io/otel/sdk/metric/metricdata"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/sdk/trace/tracetest"
	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// TestSpans checks the wait and hold spans, and the link from a waiter's span to the holder's.
func TestSpans(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		recorder := tracetest.NewSpanRecorder()
		provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
		traced := func(c *client.Config) { c.TracerProvider = provider }
		a, b := env.newClient("a", traced), env.newClient("b", traced)
		ctx, parent := provider.Tracer("test").Start(t.Context(), "job")
		l := mustGet[*client.Lock](t)(a.Lock(ctx, "a"))
		granted := make(chan *client.Lock)
		go func() {
			l, err := b.Lock(t.Context(), "a")
			if err != nil {
				t.Error(err)
			}
			granted <- l
		}()
		time.Sleep(time.Second)
		must(t, l.Unlock(ctx))
		must(t, (<-granted).Unlock(t.Context()))
		parent.End()

		spans := func(name string) (list []sdktrace.ReadOnlySpan) {
			for _, s := range recorder.Ended() {
				if s.Name() == name {
					list = append(list, s)
				}
			}
			return list
		}
		waits, holds := spans("lockd.lock.wait"), spans("lockd.lock.hold")
		if len(waits) != 2 || len(holds) != 2 {
			t.Fatalf("got %d wait spans and %d hold spans, want 2 of each", len(waits), len(holds))
		}
		if waits[0].Parent().SpanID() != parent.SpanContext().SpanID() ||
			holds[0].Parent().SpanID() != parent.SpanContext().SpanID() {
			t.Error("the first lock's spans are not children of the caller's span")
		}
		if elapsed := holds[0].EndTime().Sub(holds[0].StartTime()); elapsed < time.Second || elapsed > 2*time.Second {
			t.Errorf("hold span lasted %v, want 1s to 2s", elapsed)
		}
		if elapsed := waits[1].EndTime().Sub(waits[1].StartTime()); elapsed < time.Second || elapsed > 2*time.Second {
			t.Errorf("wait span lasted %v, want 1s to 2s", elapsed)
		}
		token := attribute.Int64("lockd.token", int64(l.Token()))
		if !slices.Contains(waits[0].Attributes(), token) || !slices.Contains(holds[0].Attributes(), token) {
			t.Errorf("got attributes %v and %v, want the token in both", waits[0].Attributes(), holds[0].Attributes())
		}
		links := waits[1].Links()
		if len(links) != 1 || links[0].SpanContext.SpanID() != holds[0].SpanContext().SpanID() ||
			links[0].SpanContext.TraceID() != parent.SpanContext().TraceID() ||
			!slices.Contains(links[0].Attributes, attribute.String("lockd.link", "blocked_by")) {
			t.Errorf("got links %+v, want one blocked_by link to the holder's hold span", links)
		}
	})
}

func TestFailuresHaveAnErrorType(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		recorder, reader := tracetest.NewSpanRecorder(), sdkmetric.NewManualReader()
		c := env.newClient("a", func(c *client.Config) {
			c.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
			c.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(reader))
		})
		mustGet[*client.Lock](t)(env.newClient("b").Lock(t.Context(), "b"))
		_ = c.WithLock(t.Context(), "a", func(ctx context.Context, _ *client.Lock) error {
			waitCtx, cancel := context.WithCancel(ctx)
			time.AfterFunc(time.Second, cancel)
			_, _ = c.Lock(waitCtx, "b")
			_, err := c.Lock(ctx, "b", client.Slots(2))
			return err
		})
		synctest.Wait()
		var spans, series []string
		add := func(list *[]string, name string, attributes attribute.Set) {
			if errorType, ok := attributes.Value("error.type"); ok {
				*list = append(*list, name+" "+errorType.AsString())
				slices.Sort(*list)
			}
		}
		for _, s := range recorder.Ended() {
			add(&spans, strings.TrimPrefix(s.Name(), "lockd.lock."), attribute.NewSet(s.Attributes()...))
		}
		var data metricdata.ResourceMetrics
		must(t, reader.Collect(t.Context(), &data))
		for _, m := range data.ScopeMetrics[0].Metrics {
			histogram, _ := m.Data.(metricdata.Histogram[float64])
			for _, point := range histogram.DataPoints {
				add(&series, path.Ext(strings.TrimSuffix(m.Name, ".duration"))[1:], point.Attributes)
			}
		}
		want := []string{"hold failed", "wait canceled", "wait invalid"}
		if !slices.Equal(spans, want) || !slices.Equal(series, want) {
			t.Errorf("got spans %q and series %q, want %q", spans, series, want)
		}
	})
}

// TestSpansShareTraceWithoutCallerSpan checks that the hold span is a child of the wait span if the
// caller has no span. A leader's context must not join that trace, because a leader that holds a
// lock for days would add all of its work to it.
func TestSpansShareTraceWithoutCallerSpan(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		recorder := tracetest.NewSpanRecorder()
		provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
		c := env.newClient("a", func(c *client.Config) { c.TracerProvider = provider })
		l := mustGet[*client.Leadership](t)(c.Campaign(t.Context(), "a", nil))
		if trace.SpanContextFromContext(l.Context()).IsValid() {
			t.Error("the lock's context has a span")
		}
		must(t, l.Unlock(t.Context()))
		spans := recorder.Ended()
		if len(spans) != 2 {
			t.Fatalf("got %d spans, want the wait and the hold", len(spans))
		}
		if wait, hold := spans[0], spans[1]; !hold.Parent().Equal(wait.SpanContext()) {
			t.Errorf("%s has parent %v, want %s (%v)", hold.Name(), hold.Parent(), wait.Name(), wait.SpanContext())
		}
	})
}

// TestLongWaitLinksToEveryHold queues a request behind more holds than the history keeps in memory.
// A second request times out during the last of them.
func TestLongWaitLinksToEveryHold(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		const holds = 30
		recorder := tracetest.NewSpanRecorder()
		provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
		c := env.newClient("a", func(c *client.Config) { c.TracerProvider = provider })
		var workSpans []trace.SpanID
		var wg sync.WaitGroup
		for range holds {
			wg.Go(func() {
				_ = c.WithLock(t.Context(), "a", func(ctx context.Context, _ *client.Lock) error {
					time.Sleep(time.Second)
					workSpans = append(workSpans, trace.SpanContextFromContext(ctx).SpanID())
					return nil
				})
			})
		}
		time.Sleep(500 * time.Millisecond)
		ctx, parent := provider.Tracer("test").Start(t.Context(), "job")
		wg.Go(func() { _, _ = c.Lock(ctx, "a", client.MaxWait((holds-1)*time.Second)) })
		mustGet[*client.Lock](t)(c.Lock(ctx, "a"))
		wg.Wait()
		waits := slices.DeleteFunc(recorder.Ended(), func(s sdktrace.ReadOnlySpan) bool {
			return !s.Parent().Equal(parent.SpanContext())
		})
		if len(waits) != 2 || len(waits[0].Links()) != holds {
			t.Fatalf("got %d waits, want 2, of which the first has %d links", len(waits), holds)
		}
		var linked []trace.SpanID
		var blocked float64
		for _, link := range waits[1].Links() {
			attrs := attribute.NewSet(link.Attributes...)
			seconds, _ := attrs.Value("lockd.blocked_seconds")
			linked, blocked = append(linked, link.SpanContext.SpanID()), blocked+seconds.AsFloat64()
		}
		waited := waits[1].EndTime().Sub(waits[1].StartTime()).Seconds()
		if !slices.Equal(linked, workSpans) || math.Abs(blocked-waited) > 0.1 {
			t.Errorf("got links %v for %.2f of %.2f seconds, want %v", linked, blocked, waited, workSpans)
		}
	})
}

// TestLinkReportsZeroShareOfWait releases a lock in the same instant in which a request is queued.
func TestLinkReportsZeroShareOfWait(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		recorder := tracetest.NewSpanRecorder()
		provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
		c := env.newClient("a", func(c *client.Config) { c.TracerProvider = provider })
		first := mustGet[*client.Lock](t)(c.Lock(t.Context(), "a"))
		var wg sync.WaitGroup
		wg.Go(func() { _, _ = c.Lock(t.Context(), "a") })
		synctest.Wait()
		must(t, first.Unlock(t.Context()))
		wg.Wait()
		var links []sdktrace.Link
		for _, span := range recorder.Ended() {
			links = append(links, span.Links()...)
		}
		want := attribute.Float64("lockd.blocked_seconds", 0)
		if len(links) != 1 || !slices.Contains(links[0].Attributes, want) {
			t.Errorf("got links %v, want one with %v", links, want)
		}
	})
}

// TestReleaseHasParentOfHold checks that the node's span of a release is a child of the caller's
// span, as in the other clients. Without that span, it stays in the trace of the wait.
func TestReleaseHasParentOfHold(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		recorder := tracetest.NewSpanRecorder()
		provider := sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
		c, p := env.newProxiedClient("a", func(c *client.Config) { c.TracerProvider = provider })
		var got trace.SpanID
		p.withMutex(func() {
			p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
				if release, ok := m.(*wire.Release); ok {
					copy(got[:], release.Trace[len(trace.TraceID{}):])
				}
				return []wire.Message{m}, nil
			}
		})
		inJob, job := provider.Tracer("test").Start(t.Context(), "job")
		defer job.End()
		for _, ctx := range []context.Context{inJob, t.Context()} {
			must(t, c.WithLock(ctx, "a", func(context.Context, *client.Lock) error { return nil }))
			spans := recorder.Ended()
			want := spans[len(spans)-1].Parent().SpanID()
			p.withMutex(func() {
				if got != want {
					t.Errorf("the release has parent %v, want the hold's parent %v", got, want)
				}
			})
		}
	})
}
