package main

import (
	"context"
	"errors"
	"slices"
	"sync"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"  //nolint:depguard // the SDK is the reference of a comparison
	"go.opentelemetry.io/otel/sdk/trace/tracetest" //nolint:depguard // as above
	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/bench/internal/rig"
	client "github.com/lockd/lockd/client/go"
)

// tracingTrials omit Java, whose client reaches the SDK only through the application's adapter.
var tracingTrials = []trial{tracingTrial("go", 32), tracingTrial("python", 1), tracingTrial("typescript", 32)}

// tracingTrial returns a trial that alternates between plain pairs, traced pairs, and plain pairs
// that each replay the spans of a traced one. It reports the client's CPU time that the last two
// add, in microseconds. The replay runs between pairs, so that it finds the caches equally cold.
func tracingTrial(interfaceName string, lanes int) trial {
	via, name := interfaceByName(interfaceName), "tracing-"+interfaceName
	run := func(ctx context.Context, c *cluster, s scale, j job) (_ metrics, err error) {
		const windows = 20
		window := s.Window / windows
		warmups := int(s.JITWarmup / window) // Node.js compiles for seconds
		empty := &stage{cluster: c, via: via}
		defer func() { err = errors.Join(err, empty.close(ctx)) }()
		if err := empty.open(ctx, j); err != nil {
			return nil, err
		}
		var added, replayed []float64
		for range warmups + windows {
			var cpu [3]float64
			// The worker with tracing starts first, because it records the spans for the other.
			for i, o := range []operation{{name: "traced", traced: true}, {name: pairOperation}, {name: "replayed"}} {
				used, err := empty.measure(ctx, o, lanes, window)
				if err != nil {
					return nil, err
				}
				cpu[i] = used.client
			}
			added, replayed = append(added, cpu[0]-cpu[1]), append(replayed, cpu[2]-cpu[1])
		}
		return metrics{name: rig.Median(added[warmups:]), name + "-sdk": rig.Median(replayed[warmups:])}, nil
	}
	return trial{
		name: name, run: run, language: via.language, chartRounds: 3,
		onlySystems: []string{lockd.name, lockdOtherBuild.name},
	}
}

func tracingComparisons() (all []comparison) {
	for _, c := range []struct{ language, trial string }{
		{"Go", "tracing-go"}, {"Python", "tracing-python"}, {"TypeScript", "tracing-typescript"},
	} {
		all = append(all, comparison{
			scenario: c.language + ", client CPU for tracing", trial: c.trial, key: c.trial, unit: "µs/pair",
			digits: 1, reference: lockd.name, referenceKey: c.trial + "-sdk", label: "SDK alone",
		})
	}
	return all
}

// newTracerProvider returns a provider that batches its spans and then discards them.
func newTracerProvider() *sdktrace.TracerProvider {
	return sdktrace.NewTracerProvider(sdktrace.WithBatcher(tracetest.NewNoopExporter()))
}

// spanReplay records the spans of a pair with the SDK alone.
type spanReplay struct {
	once   sync.Once
	err    error
	tracer trace.Tracer
	spans  []replayedSpan // in the order of their start
}

type replayedSpan struct {
	name    string
	parent  int // index of an earlier span, or -1
	options []trace.SpanStartOption
	events  []sdktrace.Event
}

// load takes the spans from one pair of a new client with tracing.
func (r *spanReplay) load(ctx context.Context, config client.Config, name string) error {
	recorder := tracetest.NewSpanRecorder()
	config.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(recorder))
	c, err := client.New(config)
	if err != nil {
		return err
	}
	err = goClient{fixtureClient: &fixtureClient{Client: c}}.pair(ctx, name)
	err = errors.Join(err, c.Close(ctx))
	spans := recorder.Started()
	for _, s := range spans {
		options := []trace.SpanStartOption{trace.WithSpanKind(s.SpanKind()), trace.WithAttributes(s.Attributes()...)}
		for _, link := range s.Links() {
			options = append(options,
				trace.WithLinks(trace.Link{SpanContext: link.SpanContext, Attributes: link.Attributes}))
		}
		parent := slices.IndexFunc(spans, func(p sdktrace.ReadWriteSpan) bool {
			return p.SpanContext().SpanID() == s.Parent().SpanID()
		})
		r.spans = append(r.spans, replayedSpan{s.Name(), parent, options, s.Events()})
	}
	r.tracer = newTracerProvider().Tracer("lockd")
	return expect(err, len(spans) > 0)
}

// pairAndReplay runs a pair without tracing, and records the spans that tracing would have added.
func (c goClient) pairAndReplay(ctx context.Context, l *lane) error {
	r := c.replay
	r.once.Do(func() { r.err = r.load(ctx, c.config, l.name) })
	const usualSpans = 4 // avoids an allocation
	contexts := append(make([]context.Context, 0, 1+usualSpans), ctx)
	for _, s := range r.spans {
		spanCtx, span := r.tracer.Start(contexts[1+s.parent], s.name, s.options...)
		for _, e := range s.events {
			span.AddEvent(e.Name, trace.WithAttributes(e.Attributes...))
		}
		span.End()
		contexts = append(contexts, spanCtx)
	}
	return errors.Join(r.err, c.pair(ctx, l.name))
}
