package client_test

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/cron"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/frames"
)

// A proxy intercepts the messages between a client and the nodes so that a test can modify them.
type proxy struct {
	t *testing.T

	mu    sync.Mutex // guards the fields below, and is held while the hooks run
	conns []net.Conn

	// onRequest and onResponse, if not nil, return the messages to send in place of a message from
	// the client or from the node.
	onRequest  func(m wire.Message) (toNode, toClient []wire.Message)
	onResponse func(m wire.Message) []wire.Message
}

// newProxiedClient is like newClient, but routes all connections through the returned proxy.
func (env *testEnv) newProxiedClient(host string, configure ...func(*client.Config)) (*client.Client, *proxy) {
	p := &proxy{t: env.t}
	env.t.Cleanup(p.disconnect) // a client that is closed under an open lock keeps a connection
	c := env.newClient(host, append(configure, func(c *client.Config) {
		dial := c.Dial
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			nodeConn, err := dial(ctx, address)
			if err != nil {
				return nil, err
			}
			clientEnd, proxyEnd := net.Pipe()
			p.run(proxyEnd, nodeConn)
			return clientEnd, nil
		}
	})...)
	return c, p
}

// withMutex calls f with the proxy's mutex held, so that f can access the hooks and their state.
func (p *proxy) withMutex(f func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	f()
}

// disconnect closes all connections, as a restart of the proxy does.
func (p *proxy) disconnect() {
	p.withMutex(func() {
		for _, conn := range p.conns {
			_ = conn.Close()
		}
	})
}

// run forwards messages in both directions until either side closes.
func (p *proxy) run(toClient, toNode net.Conn) {
	var mu sync.Mutex // guards clientWriter
	clientWriter := frames.NewWriter(toClient)
	send := func(writer *frames.Writer, msgs []wire.Message) {
		for _, m := range msgs {
			_ = writer.Write(m)
		}
		_ = writer.Flush()
	}
	closeBoth := func() { _, _ = toClient.Close(), toNode.Close() }
	p.withMutex(func() { p.conns = append(p.conns, toClient, toNode) })
	go func() {
		defer closeBoth()
		r, writer := wire.NewReader(toClient, wire.MaxFrameSize), frames.NewWriter(toNode)
		for m, err := r.Read(); err == nil; m, err = r.Read() {
			forward, responses := []wire.Message{m}, []wire.Message(nil)
			p.withMutex(func() {
				if p.onRequest != nil {
					forward, responses = p.onRequest(m)
				}
			})
			send(writer, forward)
			mu.Lock()
			send(clientWriter, responses)
			mu.Unlock()
		}
	}()
	go func() {
		defer closeBoth()
		r := wire.NewReader(toNode, wire.MaxFrameSize)
		for m, err := r.Read(); err == nil; m, err = r.Read() {
			msgs := []wire.Message{m}
			p.withMutex(func() {
				if p.onResponse != nil {
					msgs = p.onResponse(m)
				}
			})
			mu.Lock()
			send(clientWriter, msgs)
			mu.Unlock()
		}
	}()
}

// reject responds to the next n requests of the given type with f instead of forwarding them.
func (p *proxy) reject(msgType wire.Type, n int, f wire.Failure) {
	p.withMutex(func() {
		p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
			if m.Type() != msgType || n == 0 {
				return []wire.Message{m}, nil
			}
			n--
			f := f
			f.ID = requestID(m)
			return nil, []wire.Message{&f}
		}
	})
}

func requestID(m wire.Message) uint64 {
	b, err := wire.Append(nil, m)
	if err != nil {
		return 0
	}
	id, _ := wire.RequestID(b[5:])
	return id
}

// TestFailureResponses checks which failures are returned to the caller and which are retried.
func TestFailureResponses(t *testing.T) {
	type testCase struct {
		name    string
		failure wire.Failure
		want    error // nil if the request is retried until it succeeds
		wait    time.Duration
	}
	for _, test := range []testCase{
		{
			"forbidden",
			wire.Failure{Code: wire.Forbidden, NoEffect: true, Text: "access denied"},
			client.ErrForbidden, 0,
		},
		{
			"disk full",
			wire.Failure{Code: wire.DiskFull, NoEffect: true, RetryAfter: time.Minute},
			client.ErrDiskFull, 0,
		},
		{"state full", wire.Failure{Code: wire.StateFull, NoEffect: true}, client.ErrStateFull, 0},
		{"too large", wire.Failure{Code: wire.TooLarge, NoEffect: true}, client.ErrInvalid, 0},
		{"unsupported", wire.Failure{Code: wire.Unsupported, NoEffect: true}, client.ErrVersion, 0},
		{"unrecognized code with known outcome", wire.Failure{Code: 199, NoEffect: true}, client.ErrUnavailable, 0},
		{"unrecognized code with unknown outcome", wire.Failure{Code: 199}, nil, 0},
		{
			"overloaded",
			wire.Failure{Code: wire.Overloaded, NoEffect: true, RetryAfter: 3 * time.Second},
			nil, 3 * time.Second,
		},
		{"no leader", wire.Failure{Code: wire.NoLeader, NoEffect: true}, nil, 0},
		{"interrupted", wire.Failure{Code: wire.Interrupted}, nil, 0},
	} {
		t.Run(test.name, func(t *testing.T) {
			withCluster(t, 3, func(t *testing.T, env *testEnv) {
				c, p := env.newProxiedClient("a")
				l := mustLock(t, c, "a")
				for msgType, send := range map[wire.Type]func() error{
					wire.TypeAcquire:  func() error { _, err := c.Lock(t.Context(), "b"); return err },
					wire.TypeSetValue: func() error { return l.SetValue(t.Context(), []byte("v")) },
					wire.TypeGet:      func() error { _, err := c.Get(t.Context(), "a"); return err },
				} {
					p.reject(msgType, 1, test.failure)
					start := time.Now()
					err := send()
					if !errors.Is(err, test.want) || test.want == nil && err != nil {
						t.Errorf("%v: got %v, want %v", msgType, err, test.want)
					}
					if e, ok := errors.AsType[*client.Error](err); ok &&
						(!e.Known || e.Code != uint16(test.failure.Code) || e.Endpoint == "" ||
							e.RetryAfter != test.failure.RetryAfter) {
						t.Errorf("%v: got %+v, want an endpoint and the fields of %+v", msgType, e, test.failure)
					}
					if elapsed := time.Since(start); elapsed < test.wait || elapsed > test.wait+2*time.Second {
						t.Errorf("%v took %v, want about %v", msgType, elapsed, test.wait)
					}
				}
			})
		})
	}
}

// TestTimeoutIncludesLastFailure checks that a timeout error also wraps the last failure that a
// node returned.
func TestTimeoutIncludesLastFailure(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		mustLock(t, c, "a")
		for msgType, f := range map[wire.Type]func(ctx context.Context) error{
			wire.TypeAcquire: func(ctx context.Context) error { _, err := c.Lock(ctx, "b"); return err },
			wire.TypeGet:     func(ctx context.Context) error { _, err := c.Get(ctx, "b"); return err },
			wire.TypeRenewLease: func(ctx context.Context) error {
				return c.Lease(client.LeaseRef{Name: "a"}).Renew(ctx, time.Minute)
			},
		} {
			p.reject(msgType, 1000, wire.Failure{Code: wire.Overloaded, NoEffect: true, Text: "busy"})
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			err := f(ctx)
			cancel()
			if e, ok := errors.AsType[*client.Error](err); !ok || !errors.Is(err, context.DeadlineExceeded) ||
				!errors.Is(err, client.ErrOverloaded) || e.Code != uint16(wire.Overloaded) {
				t.Errorf("%v: got %v, want DeadlineExceeded and ErrOverloaded", msgType, err)
			}
		}
	})
}

func TestOverloadDoesNotSkipScheduledJob(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		mustLock(t, c, "a")
		p.withMutex(func() {
			p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
				if m.Type() == wire.TypeAcquire {
					return nil, []wire.Message{&wire.Throttle{Limit: 1}}
				}
				return []wire.Message{m}, nil
			}
		})
		go func() { _, _ = c.Lock(t.Context(), "uses up the limit") }()
		time.Sleep(time.Millisecond)
		var log strings.Builder
		locker, err := cron.NewLocker[cron.Lock](c, "jobs/", time.Hour, cron.RetryFailed(), cron.Wait(time.Second),
			cron.Logger(slog.New(slog.NewTextHandler(&log, nil))))
		must(t, err)
		_, err = locker.Lock(t.Context(), "report")
		wantMatch(t, err, client.ErrOverloaded)
		if errors.Is(err, client.ErrNotAcquired) || !strings.Contains(log.String(), "did not start") {
			t.Errorf("got error %v and log %q, want a logged failure instead of a skipped run", err, &log)
		}
	})
}

// TestSessionOpenRejected checks that a rejected session fails the waiting calls, and that a later
// call opens a new session.
func TestSessionOpenRejected(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		for _, test := range []struct {
			code wire.Code
			want error
		}{
			{wire.Forbidden, client.ErrForbidden},
			{wire.DiskFull, client.ErrDiskFull},
			{wire.StateFull, client.ErrStateFull},
		} {
			p.reject(wire.TypeOpen, 1, wire.Failure{Code: test.code, NoEffect: true})
			if _, err := c.Lock(t.Context(), "a"); !errors.Is(err, test.want) {
				t.Errorf("Lock: got %v, want %v", err, test.want)
			}
			p.reject(wire.TypeOpen, 1, wire.Failure{Code: test.code, NoEffect: true})
			if _, err := c.NewSession(t.Context(), client.SessionConfig{}); !errors.Is(err, test.want) {
				t.Errorf("NewSession: got %v, want %v", err, test.want)
			}
		}
		must(t, mustLock(t, c, "a").Err())
	})
}

// TestSessionReopensAfterClusterWasFull loses a session while the cluster is full. The session must
// reopen once there is space.
func TestSessionReopensAfterClusterWasFull(t *testing.T) {
	for _, code := range []wire.Code{wire.DiskFull, wire.StateFull} {
		t.Run(code.String(), func(t *testing.T) {
			withCluster(t, 1, func(t *testing.T, env *testEnv) {
				c, p := env.newProxiedClient("a")
				s := mustGet[*client.Session](t)(c.NewSession(t.Context(), client.SessionConfig{TTL: 2 * time.Second}))
				p.reject(wire.TypeOpen, 3, wire.Failure{Code: code, NoEffect: true})
				env.partition("a")
				<-s.Context().Done()
				env.heal("a")
				time.Sleep(time.Minute)
				must(t, mustLock(t, c, "a", client.InSession(s)).Err())
			})
		})
	}
}

// TestRevocation checks that a revocation ends a hold and its re-entries, but no other hold.
func TestRevocation(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		var sessionRef wire.Ref
		p.withMutex(func() {
			p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
				if k, ok := m.(*wire.KeepAlive); ok {
					sessionRef = k.Session
				}
				return []wire.Message{m}, nil
			}
		})
		l, other := mustLock(t, c, "a"), mustLock(t, c, "b")
		reentered := mustGet[*client.Lock](t)(c.Lock(l.Context(), "a", client.Reentrant()))
		time.Sleep(5 * time.Second)
		p.withMutex(func() {
			p.onResponse = func(m wire.Message) []wire.Message {
				if m.Type() != wire.TypeKeepAliveResponse {
					return []wire.Message{m}
				}
				return []wire.Message{
					&wire.Revoked{Session: sessionRef, Name: "a", Token: l.Token(), EndReason: locktypes.Broken},
					m,
				}
			}
		})
		<-l.Context().Done()
		<-reentered.Context().Done()
		for _, l := range []*client.Lock{l, reentered} {
			if err := l.Err(); !errors.Is(err, client.ErrBroken) || !errors.Is(err, client.ErrLockLost) {
				t.Errorf("Err() = %v, want ErrBroken and ErrLockLost", err)
			}
		}
		if err := l.Unlock(t.Context()); !errors.Is(err, client.ErrLockLost) {
			t.Errorf("Unlock: got %v, want ErrLockLost", err)
		}
		must(t, other.Err())
	})
}

// TestSessionEnded checks that locks end immediately when the cluster reports that their session
// has ended.
func TestSessionEnded(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		l := mustLock(t, c, "a")
		ended := false
		p.withMutex(func() {
			p.onResponse = func(m wire.Message) []wire.Message {
				k, ok := m.(*wire.KeepAliveResponse)
				if !ok || ended {
					return []wire.Message{m}
				}
				ended = true
				return []wire.Message{
					&wire.SessionEnded{Session: k.Session, EndReason: locktypes.Broken, Index: 1, Clock: k.Clock},
				}
			}
		})
		confirmed := l.ValidUntil()
		<-l.Context().Done()
		if remaining := time.Until(confirmed); remaining < time.Second ||
			!errors.Is(l.Err(), client.ErrSessionExpired) {
			t.Errorf("lock ended %v before its deadline with %v, want at least 1s and ErrSessionExpired", remaining,
				l.Err())
		}
		if remaining := time.Until(l.ValidUntil()); remaining > 0 || !errors.Is(l.Err(), client.ErrSessionEnded) {
			t.Errorf("ended lock is valid for %v with Err() = %v, want a past deadline and ErrSessionEnded", remaining,
				l.Err())
		}
		must(t, mustLock(t, c, "b").Err())
	})
}

// TestStoppedClockIsDetected checks that locks end when the cluster time shows that the local clock
// was stopped.
func TestStoppedClockIsDetected(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("b")
		l := mustLock(t, c, "a")
		time.Sleep(10 * time.Second)
		must(t, l.Err())
		p.withMutex(func() {
			p.onResponse = func(m wire.Message) []wire.Message {
				if k, ok := m.(*wire.KeepAliveResponse); ok {
					k.Clock += 20 * time.Second
				}
				return []wire.Message{m}
			}
		})
		time.Sleep(5 * time.Second)
		if !errors.Is(l.Err(), client.ErrSessionExpired) {
			t.Errorf("Err() = %v, want ErrSessionExpired", l.Err())
		}
	})
}

// TestDuplicateAndUnsolicitedMessages duplicates every message from the node and interleaves
// messages that match no request.
func TestDuplicateAndUnsolicitedMessages(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		p.withMutex(func() {
			p.onResponse = func(m wire.Message) []wire.Message {
				if m.Type() == wire.TypeWelcome {
					return []wire.Message{m}
				}
				return []wire.Message{
					&wire.Reply{ID: 1 << 40, Outcome: wire.Outcome{Code: wire.Granted, Token: 1}},
					m,
					&wire.WaitOver{
						Seq:     7,
						Outcome: wire.Outcome{Code: wire.Granted, Token: 1},
					},
					&wire.Revoked{Name: "a", Token: 1},
					m,
					&wire.Digest{},
					&wire.NoQuorum{},
					&wire.SessionEnded{},
					&wire.Failure{ID: 1 << 41, Code: wire.Forbidden, NoEffect: true},
				}
			}
		})
		for range 5 {
			l := mustLock(t, c, "a")
			must(t, l.SetValue(t.Context(), []byte("v")))
			time.Sleep(10 * time.Second)
			must(t, l.Err())
			must(t, l.Unlock(t.Context()))
			mustGet[[]client.Node](t)(c.Nodes(t.Context()))
		}
	})
}

// TestReadFailsOverFromUnresponsiveNode checks that a read is retried on another node if the first
// node accepts it but never responds.
func TestReadFailsOverFromUnresponsiveNode(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		unresponsive := uint64(0)
		c, p := env.newProxiedClient("a", func(c *client.Config) { c.RequestTimeout = time.Second })
		p.withMutex(func() {
			p.onResponse = func(m wire.Message) []wire.Message {
				switch m := m.(type) {
				case *wire.Welcome:
					if unresponsive == 0 {
						unresponsive = m.Node
					}
					if unresponsive == m.Node {
						m.Leader = 0 // keeps the client from migrating to the leader
					}
				case *wire.StatusReply:
					if m.Node == unresponsive {
						return nil
					}
				}
				return []wire.Message{m}
			}
		})
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		if s := mustGet[client.Status](t)(c.Status(ctx, "")); s.Node == unresponsive {
			t.Error("Status came from the unresponsive node, want another node")
		}
	})
}

// TestWelcomeFromAnotherCluster checks that the client rejects a Welcome with the wrong
// incarnation, even if the node did not check the IDs in Hello.
func TestWelcomeFromAnotherCluster(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		l := mustLock(t, c, "a")
		changed := 0
		p.withMutex(func() {
			p.onResponse = func(m wire.Message) []wire.Message {
				if m, ok := m.(*wire.Welcome); ok {
					changed++
					m.Incarnation[0] ^= byte(changed)
				}
				return []wire.Message{m}
			}
		})
		env.Net.Reset("a")
		time.Sleep(time.Second)
		p.withMutex(func() {
			if changed < 2 {
				t.Errorf("the client accepted the first Welcome with a wrong incarnation")
			}
		})
		must(t, l.Unlock(t.Context())) // only the Welcome was altered, so the session still exists
	})
}
