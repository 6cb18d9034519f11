//go:build !race

package client_test

import (
	"context"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	sdktrace "go.opentelemetry.io/otel/sdk/trace"
	"go.opentelemetry.io/otel/trace"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// serveGrants acts as a single node that grants every lock, until conn is closed.
func serveGrants(conn net.Conn) {
	var frame []byte
	var reply wire.Reply
	r := wire.NewReader(conn, wire.MaxFrameSize)
	for m, err := r.Read(); err == nil; m, err = r.Read() {
		var response wire.Message = &reply
		switch m := m.(type) {
		case *wire.Hello:
			response = &wire.Welcome{Version: wire.MaxVersion, Cluster: wire.ID{1}, Node: 1, Leader: 1}
		case *wire.Acquire:
			reply = wire.Reply{ID: m.ID, Outcome: wire.Outcome{Code: wire.Granted, Token: m.ID}}
		case *wire.Release:
			reply = wire.Reply{ID: m.ID, Outcome: wire.Outcome{Code: wire.OK}}
		case *wire.ReleaseLease:
			reply = wire.Reply{ID: m.ID, Outcome: wire.Outcome{Code: wire.OK}}
		default:
			reply = wire.Reply{ID: requestID(m), Index: 1, Outcome: wire.Outcome{Code: wire.OK}}
		}
		if frame, err = wire.Append(frame[:0], response); err == nil {
			_, _ = conn.Write(frame) // a failed write also fails the next read
		}
	}
}

// TestAllocations limits the allocations of an acquire and its release. The counts include the
// allocations of serveGrants and of the OpenTelemetry SDK.
func TestAllocations(t *testing.T) {
	lock := func(ctx context.Context, c *client.Client) error {
		l, err := c.Lock(ctx, "name")
		if err != nil {
			return err
		}
		return l.Unlock(ctx)
	}
	lease := func(ctx context.Context, c *client.Client) error {
		l, err := c.TryLease(ctx, "name", time.Minute)
		if err != nil {
			return err
		}
		return l.Release(ctx)
	}
	reenter := func(ctx context.Context, c *client.Client) error {
		return c.WithLock(ctx, "name", func(ctx context.Context, _ *client.Lock) error {
			return c.WithLock(ctx, "name", func(context.Context, *client.Lock) error { return nil }, client.Reentrant())
		})
	}
	for _, test := range []struct {
		name    string
		tracers trace.TracerProvider
		pair    func(context.Context, *client.Client) error
		limit   float64
	}{
		{"lock", nil, lock, 16},
		{"traced lock", sdktrace.NewTracerProvider(), lock, 44},
		{"lease", nil, lease, 30},
		{"re-entry", nil, reenter, 78},
	} {
		synctest.Test(t, func(t *testing.T) {
			var nodes sync.WaitGroup
			defer nodes.Wait()
			c := mustGet[*client.Client](t)(client.New(client.Config{
				Endpoints:      []string{"127.0.0.1:1"},
				TracerProvider: test.tracers,
				Dial: func(context.Context, string) (net.Conn, error) {
					clientEnd, nodeEnd := net.Pipe()
					nodes.Go(func() { serveGrants(nodeEnd) })
					return unlimitedConn{clientEnd}, nil
				},
			}))
			if got := testing.AllocsPerRun(200, func() { must(t, test.pair(t.Context(), c)) }); got > test.limit {
				t.Errorf("%s: got %v allocations per pair, want at most %v", test.name, got, test.limit)
			}
			must(t, c.Close(t.Context()))
		})
	}
}

// An unlimitedConn accepts every direct write in full, like a socket with free buffer space.
type unlimitedConn struct{ net.Conn }

func (c unlimitedConn) TryWrite(b []byte) (int, error) { return c.Write(b) }
