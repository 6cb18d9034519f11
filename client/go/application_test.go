package client_test

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.opentelemetry.io/otel/metric"
	"go.opentelemetry.io/otel/metric/noop"
	sdkmetric "go.opentelemetry.io/otel/sdk/metric"
	sdktrace "go.opentelemetry.io/otel/sdk/trace"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/tier"
)

// A blocker is application code that blocks from the time it is armed until it is released. It uses
// no mutex, because a bubble's clock stops while a goroutine waits for one.
type blocker struct {
	armed    atomic.Bool
	entered  atomic.Int64
	released chan struct{}
}

func newBlocker() *blocker { return &blocker{released: make(chan struct{})} }

func (b *blocker) block() {
	if b.armed.Load() {
		b.entered.Add(1)
		<-b.released
	}
}

// release unblocks b, and fails the test if b has never blocked.
func (b *blocker) release(t *testing.T) {
	t.Helper()
	if b.entered.Load() == 0 {
		t.Error("the client did not call the blocking code")
	}
	close(b.released)
}

type blockingHandler struct {
	slog.Handler
	*blocker
}

func (blockingHandler) Enabled(context.Context, slog.Level) bool { return true }

func (h blockingHandler) Handle(context.Context, slog.Record) error {
	h.block()
	return nil
}

type blockingProcessor struct {
	sdktrace.SpanProcessor
	*blocker
}

func (blockingProcessor) OnStart(context.Context, sdktrace.ReadWriteSpan) {}
func (p blockingProcessor) OnEnd(sdktrace.ReadOnlySpan)                   { p.block() }

type blockingMeters struct {
	noop.MeterProvider
	*blocker
}

func (p blockingMeters) Meter(string, ...metric.MeterOption) metric.Meter {
	return blockingMeter{blocker: p.blocker}
}

type blockingMeter struct {
	noop.Meter
	*blocker
}

func (m blockingMeter) Float64Histogram(string, ...metric.Float64HistogramOption) (metric.Float64Histogram, error) {
	return blockingHistogram{blocker: m.blocker}, nil
}

type blockingHistogram struct {
	noop.Float64Histogram
	*blocker
}

func (blockingHistogram) Enabled(context.Context) bool                              { return true }
func (h blockingHistogram) Record(context.Context, float64, ...metric.RecordOption) { h.block() }

type blockingConn struct {
	net.Conn
	*blocker
}

func (c blockingConn) Close() error {
	defer c.block()
	return c.Conn.Close()
}

type blockingContext struct {
	context.Context
	*blocker
}

func (c blockingContext) Value(key any) any {
	c.block()
	return c.Context.Value(key)
}

func (b *blocker) asLogger(c *client.Config) { c.Logger = slog.New(blockingHandler{blocker: b}) }

func (b *blocker) asOnUnreachable(c *client.Config) {
	c.OnUnreachable = func(time.Duration, error) { b.block() }
}

func (b *blocker) asExporter(c *client.Config) {
	c.TracerProvider = sdktrace.NewTracerProvider(sdktrace.WithSpanProcessor(blockingProcessor{blocker: b}))
}

func (b *blocker) asMeter(c *client.Config) { c.MeterProvider = blockingMeters{blocker: b} }

func (b *blocker) asDial(c *client.Config) {
	dial := c.Dial
	c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		b.block()
		return dial(ctx, address)
	}
}

func (b *blocker) asConn(c *client.Config) {
	dial := c.Dial
	c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err != nil {
			return nil, err
		}
		return blockingConn{conn, b}, nil
	}
}

var blockingHooks = map[string]func(*blocker, *client.Config){
	"logger": (*blocker).asLogger, "OnUnreachable": (*blocker).asOnUnreachable, "exporter": (*blocker).asExporter,
	"meter": (*blocker).asMeter, "Dial": (*blocker).asDial, "connection": (*blocker).asConn,
}

// TestBlockedHook checks that holds end on time, that the client reconnects after the outage, and
// that Close returns, all while a hook stays blocked.
func TestBlockedHook(t *testing.T) {
	for name, install := range blockingHooks {
		t.Run(name, func(t *testing.T) {
			withCluster(t, 1, func(t *testing.T, env *testEnv) {
				b := newBlocker()
				defer b.release(t)
				c, other := env.newClient("a", func(c *client.Config) { install(b, c) }), env.newClient("b")
				holds := map[string]context.Context{
					"x": mustLock(t, c, "x").Context(), "y": mustLock(t, c, "y").Context(),
					"z": mustGet[*client.Lease](t)(c.AcquireLease(t.Context(), "z", client.DefaultTTL)).Context(),
				}
				b.armed.Store(true)
				env.partition("a")
				for name, hold := range holds {
					mustLock(t, other, name)
					wantCanceled(hold, t)
				}
				time.Sleep(time.Minute)
				env.heal("a")
				env.Stop(0) // closes the connection
				time.Sleep(time.Minute)

				b.armed.Store(false)
				env.Run(0)
				l := mustLock(t, c, "after")
				time.Sleep(time.Minute)
				must(t, l.Err())
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				if err := c.Close(ctx); !errors.Is(err, context.DeadlineExceeded) {
					t.Errorf("Close: got error %v, want a timeout", err)
				}
				must(t, l.Unlock(t.Context()))
				mustGet[*client.Lock](t)(other.TryLock(t.Context(), "after"))
			})
		})
	}
}

// wantCanceled does not call Err, which would end an overdue hold.
func wantCanceled(hold context.Context, t *testing.T) {
	t.Helper()
	select {
	case <-hold.Done():
	default:
		t.Error("the context of a hold is not canceled")
	}
}

func TestBlockedLoggerDoesNotDelayReconnect(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		b := newBlocker()
		defer b.release(t)
		l := mustLock(t, env.newClient("a", b.asLogger), "x")
		b.armed.Store(true)
		for range 3 {
			env.Stop(0)
			env.Run(0)
			time.Sleep(time.Minute)
			must(t, l.Err())
		}
	})
}

func TestBlockedTLSCallback(t *testing.T) {
	tier.Full(t)
	synctest.Test(t, func(t *testing.T) {
		b := newBlocker()
		b.armed.Store(true)
		c := mustGet[*client.Client](t)(client.New(client.Config{
			Endpoints: []string{"n1:7400"}, OnUnreachable: func(time.Duration, error) {},
			Dial: func(context.Context, string) (net.Conn, error) {
				conn, _ := net.Pipe()
				return conn, nil
			},
			TLS: &tls.Config{MinVersion: tls.VersionTLS13, ClientSessionCache: blockingSessionCache{blocker: b}},
		}))
		ctx, cancel := context.WithTimeout(t.Context(), 24*time.Hour)
		defer cancel()
		if _, err := c.Get(ctx, "x"); !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("Get: got error %v, want ErrUnavailable", err)
		}
		if got := b.entered.Load(); got != 64 {
			t.Errorf("the client made %d attempts, want the limit of 64", got)
		}
		b.release(t)
		must(t, c.Close(t.Context()))
	})
}

type blockingSessionCache struct {
	tls.ClientSessionCache
	*blocker
}

func (c blockingSessionCache) Get(string) (*tls.ClientSessionState, bool) {
	c.block()
	return nil, false
}

// A blockingError is a cause of cancellation whose Error method blocks.
type blockingError struct{ *blocker }

func (e blockingError) Error() string {
	e.block()
	return "canceled by the application"
}

func TestBlockedCallsHoldNoMutex(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		b := newBlocker()
		defer b.release(t)
		c := env.newClient("a")
		l := mustLock(t, c, "x")
		env.Stop(0)
		b.armed.Store(true)
		go func() { _, _ = c.NewSession(blockingContext{t.Context(), b}, client.SessionConfig{}) }()
		ctx, cancel := context.WithTimeoutCause(t.Context(), time.Second, blockingError{b})
		defer cancel()
		go func() { _, _ = c.Lock(ctx, "y") }()
		time.Sleep(time.Minute)
		wantCanceled(l.Context(), t)
		env.Run(0)
	})
}

func TestBlockedContextDoesNotDelayLoss(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		b := newBlocker()
		defer b.release(t)
		c := env.newClient("a", newBlocker().asExporter, func(cfg *client.Config) {
			// The meter reads the context at the end of a hold.
			cfg.MeterProvider = sdkmetric.NewMeterProvider(sdkmetric.WithReader(sdkmetric.NewManualReader()))
		})
		ctx := blockingContext{t.Context(), b}
		retained := mustGet[*client.Lock](t)(c.Lock(ctx, "retained", client.AtLeast(time.Second))).Context()
		plain := mustGet[*client.Lock](t)(c.Lock(ctx, "plain")).Context()
		b.armed.Store(true)
		time.Sleep(time.Minute)
		must(t, errors.Join(retained.Err(), plain.Err()))
		env.partition("a")
		mustGet[*client.Lock](t)(env.newClient("b").LockAll(t.Context(), []string{"retained", "plain"}))
		wantCanceled(retained, t)
		wantCanceled(plain, t)
	})
}

func TestBlockedExporterDoesNotDelayRelease(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		b := newBlocker()
		defer b.release(t)
		l := mustLock(t, env.newClient("a", b.asExporter), "x")
		b.armed.Store(true)
		go func() { _ = l.Unlock(t.Context()) }()
		mustLock(t, env.newClient("b"), "x", client.MaxWait(time.Second))
	})
}

// TestGrantEndsBeforeItsReturn blocks the export of the wait span until the lock is lost.
func TestGrantEndsBeforeItsReturn(t *testing.T) {
	for name, test := range map[string]struct {
		acquire func(context.Context, *client.Client) error
		want    error
	}{
		"lock": {func(ctx context.Context, c *client.Client) error {
			return errOf(c.Lock(ctx, "x"))
		}, client.ErrLockLost},
		"lease": {func(ctx context.Context, c *client.Client) error {
			return errOf(c.AcquireLease(ctx, "x", time.Second))
		}, client.ErrNotHeld},
	} {
		withCluster(t, 1, func(t *testing.T, env *testEnv) {
			b, result := newBlocker(), make(chan error, 1)
			b.armed.Store(true)
			c := env.newClient("a", b.asExporter)
			go func() { result <- test.acquire(t.Context(), c) }()
			time.Sleep(10 * time.Second)
			env.partition("a")
			mustLock(t, env.newClient("b"), "x")
			env.heal("a")
			b.release(t)
			if err := <-result; !errors.Is(err, test.want) {
				t.Errorf("%s: got error %v, want %v", name, err, test.want)
			}
		})
	}
}

func TestWithLockSkipsFunctionOfEndedHold(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		var suspended atomic.Int64
		c := env.newClient("a", func(c *client.Config) {
			c.Suspended = func() time.Duration { return time.Duration(suspended.Load()) }
		})
		// WithLock calls Done while it waits, and again between the grant and the function.
		ctx := doneHook{t.Context(), func() {
			if _, err := env.newClient("b").Get(t.Context(), "x"); err == nil {
				synctest.Wait() // the client retries if the grant arrives after the suspend
				suspended.Store(int64(time.Hour))
			}
		}}
		err := c.WithLock(ctx, "x", func(context.Context, *client.Lock) error {
			t.Error("the function ran without the lock")
			return nil
		})
		if !errors.Is(err, client.ErrLockLost) {
			t.Errorf("got error %v, want ErrLockLost", err)
		}
	})
}

type doneHook struct {
	context.Context
	hook func()
}

func (c doneHook) Done() <-chan struct{} {
	c.hook()
	return c.Context.Done()
}

// TestCloseWaitsForWork closes the client while a function is slow to stop.
func TestCloseWaitsForWork(t *testing.T) {
	const stopTime = 5 * time.Second
	for _, timeout := range []time.Duration{time.Minute, time.Second} {
		withCluster(t, 1, func(t *testing.T, env *testEnv) {
			c, started := env.newClient("a"), make(chan struct{})
			var stopped atomic.Bool
			go func() {
				_ = c.WithLock(t.Context(), "x", func(ctx context.Context, _ *client.Lock) error {
					close(started)
					<-ctx.Done()
					time.Sleep(stopTime)
					stopped.Store(true)
					return nil
				})
			}()
			<-started
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			closed := make(chan error, 1)
			go func() { closed <- c.Close(ctx) }()
			next := mustLock(t, env.newClient("b"), "x")
			if !stopped.Load() {
				t.Errorf("timeout %v: the lock was released while its function was running", timeout)
			}
			err, expired := <-closed, next.Previous().How == client.EndExpired
			if want := timeout < stopTime; expired || errors.Is(err, context.DeadlineExceeded) != want {
				t.Errorf("timeout %v: Close returned %v, and the hold ended as %v", timeout, err, next.Previous().How)
			}
		})
	}
}

func TestCloseDoesNotWaitForItsCaller(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a", func(c *client.Config) { c.TTL = 5 * time.Minute })
		_ = c.WithLock(t.Context(), "x", func(ctx context.Context, _ *client.Lock) error {
			must(t, c.Close(ctx))
			return nil
		})
		mustGet[*client.Lock](t)(env.newClient("b").TryLock(t.Context(), "x"))
	})
}
