package telemetry_test

import (
	"context"
	"fmt"
	"net"
	"slices"
	"testing"

	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/observability/telemetry/otlptest"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// TestAcquireIsTracedAcrossNodes has two workers contend for a lock on a three-node cluster. Each
// worker and node has its own exporter. The test follows the second worker's trace from the client
// through a follower and the leader's log to the state machine. It also checks that the trace links
// to the first worker, which held the lock.
func TestAcquireIsTracedAcrossNodes(t *testing.T) {
	tier.System(t)
	receiver := otlptest.Start(t)
	setEnv(t, map[string]string{
		"OTEL_TRACES_EXPORTER":        "otlp",
		"OTEL_EXPORTER_OTLP_PROTOCOL": "grpc",
		"OTEL_EXPORTER_OTLP_ENDPOINT": "http://" + receiver.GRPC,
		"OTEL_TRACES_SAMPLER":         "always_on",
	})
	var providers []*telemetry.Telemetry
	process := func(service, instance string) trace.TracerProvider {
		providers = append(providers, setup(t, telemetry.Options{Service: service, Instance: instance}))
		return providers[len(providers)-1].TracerProvider
	}
	cluster := testcluster.Start(t, 3, func(_ int, c *lockd.Config) {
		c.Memory, c.DataDir, c.TracerProvider = true, "", process("lockd", c.Name)
	})
	leader, followers := roles(t, cluster)
	a := newWorker(t, "worker-a", process("worker-a", ""), cluster.Addresses(followers[0]).Client)
	b := newWorker(t, "worker-b", process("worker-b", ""), cluster.Addresses(followers[1]).Client)

	ctx, importSpan := a.tracer.Start(t.Context(), "import orders")
	first, err := a.Lock(ctx, "jobs/nightly")
	if err != nil {
		t.Fatal(err)
	}
	queued, granted := make(chan struct{}), make(chan *client.Lock, 1)
	reportCtx, reportSpan := b.tracer.Start(t.Context(), "write report")
	go func() {
		l, err := b.Lock(reportCtx, "jobs/nightly", client.OnQueued(func(client.QueueInfo) { close(queued) }))
		if err != nil {
			t.Error(err)
		}
		granted <- l
	}()
	<-queued
	unlock(ctx, t, first)
	importSpan.End()
	second := <-granted
	if second == nil {
		t.FailNow()
	}
	unlock(reportCtx, t, second)
	reportSpan.End()
	a.close(t)
	b.close(t)
	for i := range 3 {
		cluster.Stop(i)
	}
	for _, provider := range providers {
		if err := provider.Shutdown(t.Context()); err != nil {
			t.Error(err)
		}
	}

	spans := traces(receiver.Spans())
	spans.check(t, importSpan.SpanContext(), reportSpan.SpanContext(), cluster.Name(leader), cluster.Name(followers[1]))
}

// roles returns the indexes of the leader and the followers.
func roles(t *testing.T, c *testcluster.Cluster) (leader int, followers []int) {
	t.Helper()
	for i := range 3 {
		s, err := c.Server(i).Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if s.Leader == c.Name(i) {
			leader = i
		} else {
			followers = append(followers, i)
		}
	}
	if len(followers) != 2 {
		t.Fatalf("got followers %v, want two", followers)
	}
	return leader, followers
}

// worker is a client that can reach only one node. Clients prefer the leader, but the test needs a
// request that is forwarded by a follower.
type worker struct {
	*client.Client
	tracer trace.Tracer
}

func newWorker(t *testing.T, identity string, provider trace.TracerProvider, endpoint string) worker {
	t.Helper()
	c, err := client.New(client.Config{
		Endpoints: []string{endpoint}, Identity: identity, TracerProvider: provider,
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			if address != endpoint {
				return nil, fmt.Errorf("dial %s: blocked by the test", address)
			}
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	return worker{c, provider.Tracer("worker")}
}

func (w worker) close(t *testing.T) {
	t.Helper()
	if err := w.Close(t.Context()); err != nil {
		t.Error(err)
	}
}

func unlock(ctx context.Context, t *testing.T, l *client.Lock) {
	t.Helper()
	if err := l.Unlock(ctx); err != nil {
		t.Error(err)
	}
}

// traces holds the received spans.
type traces []otlptest.Span

func (s traces) find(t *testing.T, match func(otlptest.Span) bool) otlptest.Span {
	t.Helper()
	i := slices.IndexFunc(s, match)
	if i < 0 {
		t.Fatalf("no matching span in:\n%+v", s)
	}
	return s[i]
}

// child returns the child span of parent with the given name.
func (s traces) child(t *testing.T, parent otlptest.Span, name string) otlptest.Span {
	t.Helper()
	return s.find(t, func(c otlptest.Span) bool {
		return c.Name == name && c.Parent == parent.ID && c.TraceID == parent.TraceID
	})
}

// check verifies the spans of the second worker's request and its link to the first worker.
func (s traces) check(t *testing.T, first, second trace.SpanContext, leader, follower string) {
	t.Helper()
	root := s.find(t, func(c otlptest.Span) bool { return c.ID == second.SpanID().String() })
	wait := s.child(t, root, "lockd.lock.wait")
	s.child(t, root, "lockd.lock.hold")
	acquire := s.child(t, wait, "lockd.v1.Lock/Acquire")
	if node := acquire.Resource["service.instance.id"]; node != follower || acquire.Kind != "SERVER" {
		t.Errorf("request was served by %s with span kind %s, want %s and SERVER", node, acquire.Kind, follower)
	}
	propose := s.child(t, acquire, "raft.propose")
	if node := propose.Resource["service.instance.id"]; node != leader {
		t.Errorf("command was proposed by %s, want %s", node, leader)
	}
	replicate, apply := s.child(t, propose, "raft.replicate"), s.child(t, propose, "fsm.apply")
	if replicate.Start.Before(propose.Start) || apply.Start.Before(replicate.End) {
		t.Errorf("spans are out of order: %+v, %+v, %+v", propose, replicate, apply)
	}
	if len(wait.Links) != 1 || wait.Links[0].Attributes["lockd.link"] != "blocked_by" ||
		wait.Links[0].TraceID != first.TraceID().String() {
		t.Fatalf("got wait links %+v, want one link to the holder's trace", wait.Links)
	}
	holder := s.find(t, func(c otlptest.Span) bool { return c.ID == wait.Links[0].ID })
	if holder.Name != "lockd.lock.hold" || holder.Resource["service.name"] != "worker-a" ||
		holder.Attributes["lockd.token"] != wait.Links[0].Attributes["lockd.token"] {
		t.Errorf("got linked span %+v, want the hold of worker-a", holder)
	}
	for _, span := range s {
		if span.Parent != "" && !slices.ContainsFunc(s,
			func(p otlptest.Span) bool { return p.ID == span.Parent && p.TraceID == span.TraceID }) {
			t.Errorf("parent of span %s on %s was not exported", span.Name, span.Resource["service.instance.id"])
		}
	}
}
