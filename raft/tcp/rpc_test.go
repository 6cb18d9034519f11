package tcp

import (
	"bytes"
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/raft"
)

// newRPCPair opens two nodes in different clusters without starting them. Node b handles RPCs with
// handler.
func newRPCPair(t *testing.T, handler func(ctx context.Context, from Caller, req []byte) ([]byte, error)) (a, b *node) {
	t.Helper()
	net := newPipeNet()
	b = net.open(t, peerB, func(o *Options) { o.Answer = handler })
	return net.open(t, peerA, func(o *Options) { o.Cluster = otherCluster }), b
}

func TestCall(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newRPCPair(t, func(_ context.Context, from Caller, req []byte) ([]byte, error) {
			if from.ID != peerA || from.Cluster != otherCluster || from.Address != peerA.String() {
				t.Errorf("got caller %+v, want peerA of otherCluster", from)
			}
			if string(req) == "no" {
				return nil, errors.New("handler failed")
			}
			return append(req, '!'), nil
		})
		largeRequest := strings.Repeat("x", MaxCallBytes-1)
		for _, req := range []string{"", "ping", largeRequest} {
			if got, err := a.Call(t.Context(), b.peer.Address, []byte(req)); err != nil || string(got) != req+"!" {
				t.Errorf("request of %d bytes: got %d bytes, error %v; want the request followed by '!'",
					len(req), len(got), err)
			}
		}
		_, err := a.Call(t.Context(), b.peer.Address, []byte("no"))
		if handlerErr, ok := errors.AsType[*HandlerError](err); !ok || handlerErr.Reason != "handler failed" ||
			errors.Is(err, raft.ErrUnreachable) {
			t.Errorf("handler error: got %v, want a HandlerError with the handler's text", err)
		}
		if _, err := a.Call(t.Context(), b.peer.Address, []byte(largeRequest+"x")); err == nil ||
			!strings.Contains(err.Error(), "response size") {
			t.Errorf("oversized response: got error %v, want a size error", err)
		}
		if _, err := a.Call(t.Context(), b.peer.Address, []byte(largeRequest+"xx")); err == nil ||
			!strings.Contains(err.Error(), "request size") {
			t.Errorf("oversized request: got error %v, want a size error", err)
		}
		if _, err := b.Call(t.Context(), a.peer.Address, nil); !hasRejectionCode(err, CodeNotReady) {
			t.Errorf("node without an RPC handler: got error %v, want CodeNotReady", err)
		}
		if _, err := a.Call(t.Context(), "unknown", nil); !errors.Is(err, raft.ErrUnreachable) {
			t.Errorf("unknown address: got error %v, want ErrUnreachable", err)
		}
	})
}

func hasRejectionCode(err error, code Code) bool {
	r, ok := errors.AsType[*HandshakeError](err)
	return ok && r.Code == code
}

// A pending call fails when its context expires, the RPC times out, or the remote node closes.
func TestCallCancellation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, b := newRPCPair(t, func(ctx context.Context, _ Caller, _ []byte) ([]byte, error) {
			<-ctx.Done()
			return nil, context.Cause(ctx)
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		if _, err := a.Call(ctx, b.peer.Address, nil); !errors.Is(err, context.DeadlineExceeded) ||
			!errors.Is(err, raft.ErrUnreachable) {
			t.Errorf("expired context: got error %v, want DeadlineExceeded and ErrUnreachable", err)
		}
		if _, err := a.Call(t.Context(), b.peer.Address, nil); err == nil {
			t.Error("Call succeeded, want an error after the RPC timeout")
		}
		errc := make(chan error, 1)
		go func() {
			_, err := a.Call(t.Context(), b.peer.Address, nil)
			errc <- err
		}()
		synctest.Wait()
		_ = b.Close()
		if err := <-errc; err == nil {
			t.Error("Call succeeded, want an error after the remote node closed")
		}
	})
}

// A node handles at most maxRPCs calls concurrently, and accepts new calls once earlier ones have
// finished.
func TestConcurrentCallLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		release := make(chan struct{})
		a, b := newRPCPair(t, func(_ context.Context, _ Caller, req []byte) ([]byte, error) {
			<-release
			return req, nil
		})
		results := make(chan error, 2*maxRPCs)
		for range cap(results) {
			go func() {
				_, err := a.Call(t.Context(), b.peer.Address, []byte("?"))
				results <- err
			}()
		}
		synctest.Wait()
		close(release)
		succeeded, busy := 0, 0
		for range cap(results) {
			switch err := <-results; {
			case err == nil:
				succeeded++
			case hasRejectionCode(err, CodeBusy):
				busy++
			default:
				t.Error(err)
			}
		}
		if succeeded != maxRPCs || busy != maxRPCs {
			t.Errorf("got %d successful and %d rejected calls, want maxRPCs of each", succeeded, busy)
		}
		for range 2 * maxRPCs {
			synctest.Wait()
			if _, err := a.Call(t.Context(), b.peer.Address, []byte("?")); err != nil {
				t.Fatal(err)
			}
		}
	})
}

// A malformed request is dropped and no longer counts toward maxRPCs.
func TestMalformedRPCRequests(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		net := newPipeNet()
		b := net.open(t, peerB, func(o *Options) {
			o.Answer = func(context.Context, Caller, []byte) ([]byte, error) {
				t.Error("handler was called with a malformed request")
				return nil, nil
			}
		})
		h := hello{kind: connRPC, cluster: testCluster, from: peerA}
		for _, raw := range [][]byte{controlFrame(framePing), {0, 0, 0, 0}, bytes.Repeat([]byte{0xff}, 64), {1}} {
			for range maxRPCs {
				conn, resp := rawHandshake(t, net, b.peer.Address, h.encode())
				if resp.code != codeOK {
					t.Fatalf("got handshake code %d (%s), want codeOK", resp.code, resp.reason)
				}
				_, _ = conn.Write(raw)
				_ = conn.Close()
				synctest.Wait()
			}
		}
	})
}
