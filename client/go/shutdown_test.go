package client_test

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// A process is a client whose log can be read, and whose exit can be simulated.
type process struct {
	*client.Client
	t *testing.T

	mu    sync.Mutex // guards the fields below
	log   strings.Builder
	conns []net.Conn
}

func (env *testEnv) newProcess(configure ...func(*client.Config)) *process {
	p := &process{t: env.t}
	p.Client = env.newClient("a", append(configure, func(c *client.Config) {
		c.Logger = slog.New(slog.NewTextHandler(p, nil))
		dial := c.Dial
		c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			conn, err := dial(ctx, address)
			p.mu.Lock()
			defer p.mu.Unlock()
			if err == nil {
				p.conns = append(p.conns, conn)
			}
			return conn, err
		}
	})...)
	return p
}

func (p *process) Write(line []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.log.Write(line)
}

func (p *process) exit() {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conn := range p.conns {
		_ = conn.Close()
	}
}

func (p *process) wantLogged(text string, count int) {
	p.t.Helper()
	synctest.Wait()
	p.mu.Lock()
	defer p.mu.Unlock()
	if log := p.log.String(); strings.Count(log, text) != count {
		p.t.Errorf("want %q %d times in the log:\n%s", text, count, log)
	}
}

// enter runs a function under a lock that ignores its context and returns when finish is called.
func (p *process) enter(name string, opts ...client.Option) (finish func() error) {
	step, result := make(chan struct{}), make(chan error)
	go func() {
		result <- p.WithLock(p.t.Context(), name, func(context.Context, *client.Lock) error {
			step <- struct{}{}
			<-step
			return nil
		}, opts...)
	}()
	<-step
	return func() error {
		close(step)
		return <-result
	}
}

func endedContext(t *testing.T) context.Context {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	return ctx
}

func wantMatch(t *testing.T, err, want error) {
	t.Helper()
	if !errors.Is(err, want) {
		t.Errorf("got error %v, want %v", err, want)
	}
}

// wantKept checks that a lock stays unavailable for two seconds.
func (env *testEnv) wantKept(name string) {
	env.t.Helper()
	_, err := env.newClient("b").Lock(env.t.Context(), name, client.MaxWait(2*time.Second))
	wantMatch(env.t, err, client.ErrNotAcquired)
}

// wantFreed checks that a lock becomes available within a second.
func (env *testEnv) wantFreed(name string, want client.Outcome) {
	env.t.Helper()
	l := mustLock(env.t, env.newClient("b"), name, client.MaxWait(time.Second))
	if got := l.PreviousResult().Outcome; got != want {
		env.t.Errorf("%s has the outcome %v, want %v", name, got, want)
	}
	must(env.t, l.Unlock(env.t.Context()))
}

var closeMethods = []func(*client.Client, context.Context) error{(*client.Client).Close, (*client.Client).Shutdown}

func TestFunctionClosesItsClient(t *testing.T) {
	for _, closeClient := range closeMethods {
		withCluster(t, 1, func(t *testing.T, env *testEnv) {
			p := env.newProcess(func(c *client.Config) { c.Grace = time.Second })
			err := p.WithLock(t.Context(), "x", func(context.Context, *client.Lock) error {
				start := time.Now()
				must(t, closeClient(p.Client, t.Context()))
				if elapsed := time.Since(start); elapsed > 200*time.Millisecond {
					t.Errorf("the call waited %v for its own caller", elapsed)
				}
				env.wantKept("x")
				return nil
			}, client.LockDelay(time.Minute))
			wantMatch(t, err, client.ErrClosed)
			env.wantFreed("x", client.OutcomeInterrupted)
			p.wantLogged("WARN", 0)
		})
	}
}

func TestExitFreesLocksOfRunningWork(t *testing.T) {
	for _, closeClient := range closeMethods {
		withCluster(t, 1, func(t *testing.T, env *testEnv) {
			p := env.newProcess()
			first, second := p.enter("first"), p.enter("second")
			delayed := p.enter("delayed", client.LockDelay(time.Minute))
			wantMatch(t, closeClient(p.Client, endedContext(t)), context.Canceled)
			env.wantKept("first")
			wantMatch(t, first(), client.ErrClosed)
			env.wantFreed("first", client.OutcomeInterrupted)
			env.wantKept("second")
			p.exit()
			env.wantFreed("second", client.OutcomeInterrupted)
			env.wantKept("delayed")
			_, _ = second(), delayed()
		})
	}
}

func TestExitKeepsLockDelaysBeyondTheListLimit(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		p := env.newProcess()
		for i := range wire.MaxFinalReleases + 1 {
			mustLock(t, p.Client, fmt.Sprint(i), client.LockDelay(time.Minute))
		}
		mustLock(t, p.Client, "plain")
		wantMatch(t, p.Shutdown(endedContext(t)), context.Canceled)
		p.exit()
		env.wantFreed("plain", client.OutcomeInterrupted)
		env.wantKept("0")
		env.wantKept(fmt.Sprint(wire.MaxFinalReleases))
	})
}

func TestWorkEndsAfterCloseAndFailover(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		p := env.newProcess(func(c *client.Config) { c.TTL = time.Minute })
		finish := p.enter("x")
		wantMatch(t, p.Close(endedContext(t)), context.Canceled)
		for i := range 3 {
			env.Stop(i)
			env.Run(i)
			time.Sleep(5 * time.Second)
		}
		env.wantKept("x")
		wantMatch(t, finish(), client.ErrClosed)
		env.wantFreed("x", client.OutcomeInterrupted)
	})
}

func TestWorkEndsAfterCloseWithSlowNodes(t *testing.T) {
	for _, delays := range [][]time.Duration{
		{3 * time.Second, 0, 0},
		{400 * time.Millisecond, 400 * time.Millisecond, 400 * time.Millisecond},
		{400 * time.Millisecond},
	} {
		withCluster(t, len(delays), func(t *testing.T, env *testEnv) {
			var isPinned atomic.Bool
			isPinned.Store(true)
			p := env.newProcess(func(c *client.Config) {
				c.TTL = time.Minute
				c.Dial = func(ctx context.Context, address string) (net.Conn, error) {
					if isPinned.Load() {
						address = env.Endpoints()[0]
					}
					return env.Net.Host("a").Dial(ctx, address)
				}
			})
			finishX, finishY := p.enter("x"), p.enter("y")
			wantMatch(t, p.Close(endedContext(t)), context.Canceled)
			isPinned.Store(false)
			for i, delay := range delays {
				env.Net.Delay("a", env.Name(i), delay)
			}
			wantMatch(t, finishX(), client.ErrClosed)
			env.wantFreed("x", client.OutcomeInterrupted)
			time.Sleep(10 * time.Second) // the slow node would notice a closed connection
			env.wantKept("y")
			wantMatch(t, finishY(), client.ErrClosed)
			env.wantFreed("y", client.OutcomeInterrupted)
		})
	}
}

func TestHandOverDuringShutdownAwaitsSuccessor(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		p, successor := env.newProcess(), env.newClient("b")
		l := mustGet[*client.Leadership](t)(p.Campaign(t.Context(), "e", nil))
		var isReady atomic.Bool
		var wg sync.WaitGroup
		wg.Go(func() {
			_, err := successor.Campaign(t.Context(), "e", nil, client.Prepare(func(context.Context) {
				time.Sleep(time.Second)
				isReady.Store(true)
			}))
			wantMatch(t, err, nil)
		})
		wg.Go(func() { wantMatch(t, p.Shutdown(t.Context()), nil) })
		time.Sleep(time.Second)
		wantMatch(t, l.Context().Err(), context.Canceled)
		info := mustGet[client.LockInfo](t)(p.Get(t.Context(), "e"))
		must(t, l.HandOver(t.Context(), info.Waiters[0], time.Minute))
		if !isReady.Load() {
			t.Error("the leader resigned before its successor was ready")
		}
		wg.Wait()
	})
}

func TestShutdownKeepsReenteredLockUntilLastUnlock(t *testing.T) {
	for _, isRejected := range []bool{false, true} {
		withCluster(t, 1, func(t *testing.T, env *testEnv) {
			c, p := env.newProxiedClient("a")
			if isRejected {
				p.reject(wire.TypeCloseOnDisconnect, 100, wire.Failure{Code: wire.Overloaded, NoEffect: true})
			}
			outer := mustLock(t, c, "x")
			inner := mustGet[*client.Lock](t)(c.Lock(outer.Context(), "x", client.Reentrant()))
			wantMatch(t, c.Shutdown(t.Context()), context.DeadlineExceeded) // the default timeout
			must(t, c.Close(t.Context()))
			must(t, inner.Unlock(t.Context()))
			must(t, inner.Unlock(t.Context()))
			env.wantKept("x")
			must(t, outer.Unlock(t.Context()))
			env.wantFreed("x", client.OutcomeUnknown)
		})
	}
}

// TestShutdownServesRequestsOfRunningFunction nests requests without the lock's context.
func TestShutdownServesRequestsOfRunningFunction(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		p, ctx, results := env.newProcess(), t.Context(), make(chan error)
		blocker := mustLock(t, env.newClient("b"), "queued")
		nothing := func(context.Context, *client.Lock) error { return nil }
		go func() {
			results <- p.WithLock(ctx, "x", func(context.Context, *client.Lock) error {
				return errors.Join(p.WithLock(ctx, "queued", nothing), p.WithLock(ctx, "new", nothing))
			})
		}()
		for range 2 {
			time.AfterFunc(time.Second, func() { results <- p.Shutdown(ctx) })
		}
		wantMatch(t, p.WithLock(ctx, "queued", nothing), client.ErrClosed)
		time.Sleep(time.Second)
		must(t, blocker.Unlock(ctx))
		must(t, errors.Join(<-results, <-results, <-results, p.Shutdown(ctx)))
		env.wantFreed("x", client.OutcomeSucceeded)
	})
}

func TestLeaderShutsDownWithItsOwnContext(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		p := env.newProcess()
		finish := p.enter("job")
		time.AfterFunc(5*time.Second, func() { wantMatch(t, finish(), nil) })
		callbacks := client.Callbacks{Lead: func(ctx context.Context, _ *client.Leadership) error {
			must(t, p.Shutdown(ctx))
			return context.Cause(ctx)
		}}
		must(t, p.RunElection(t.Context(), "e", callbacks))
		env.wantFreed("e", client.OutcomeInterrupted)
		wantMatch(t, p.RunElection(t.Context(), "e", callbacks), client.ErrClosed)
		p.wantLogged("WARN", 0)
	})
}

func TestCloseCutsShutdownShort(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		p := env.newProcess()
		must(t, mustLock(t, p.Client, "x").SetResult(client.Result{Outcome: client.OutcomeFailed}))
		s := mustGet[*client.Session](t)(p.NewSession(t.Context(), client.SessionConfig{}))
		mustLock(t, p.Client, "y", client.InSession(s))
		time.AfterFunc(time.Second, func() { wantMatch(t, p.Close(t.Context()), nil) })
		wantMatch(t, p.Shutdown(t.Context()), client.ErrClosed)
		env.wantKept("x")
		p.exit()
		env.wantFreed("x", client.OutcomeFailed)
		env.wantFreed("y", client.OutcomeUnknown)
	})
}

func TestReleaseWithEndedContextIsConfirmed(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		p, ctx := env.newProcess(), endedContext(t)
		must(t, mustLock(t, p.Client, "x").Unlock(ctx))
		must(t, mustGet[*client.Lease](t)(p.TryLease(t.Context(), "x", time.Hour)).Release(ctx))
		mustLock(t, p.Client, "x")
		must(t, p.Close(ctx))
		p.exit()
		env.wantFreed("x", client.OutcomeUnknown)
	})
}

func TestCancellationWithCauseInterruptsWork(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		ctx, cancel := context.WithCancelCause(t.Context())
		signal := errors.New("terminated")
		wantMatch(t, env.newClient("a").WithLock(ctx, "x", func(ctx context.Context, _ *client.Lock) error {
			cancel(signal)
			<-ctx.Done()
			return context.Cause(ctx)
		}), signal)
		env.wantFreed("x", client.OutcomeInterrupted)
	})
}

func TestCloseDeliversUnconfirmedOutcome(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		p.reject(wire.TypeRelease, 1000, wire.Failure{Code: wire.Overloaded, NoEffect: true})
		must(t, c.WithLock(t.Context(), "x", func(context.Context, *client.Lock) error { return nil }))
		time.AfterFunc(time.Second, func() { p.withMutex(func() { p.onRequest = nil }) })
		must(t, c.Close(t.Context()))
		env.wantFreed("x", client.OutcomeSucceeded)
	})
}

func TestLostLeaseKeepsLockDelay(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		for _, after := range []time.Duration{0, time.Millisecond} {
			name, delay := after.String(), client.LockDelay(time.Minute)
			l := mustGet[*client.Lease](t)(c.TryLease(t.Context(), name, time.Minute, delay))
			<-l.Context().Done()
			_ = l.ReleaseAfter(t.Context(), after)
			env.wantKept(name)
		}
	})
}

func TestLeaseRenewedThroughAnotherHandleIsNotLost(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("a")
		l := mustGet[*client.Lease](t)(c.TryLease(t.Context(), "x", time.Second, client.LockDelay(time.Minute)))
		other := c.Lease(l.Ref())
		must(t, other.Renew(t.Context(), time.Hour))
		<-l.Context().Done()
		must(t, l.Release(t.Context()))
		wantMatch(t, other.Err(), client.ErrReleased)
		env.wantFreed("x", client.OutcomeUnknown)
	})
}

func TestUnreportedLeaderErrorIsLogged(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		p, results := env.newProcess(), []error{errors.New("disk is full"), context.Canceled, client.ErrStop}
		lead := func(context.Context, *client.Leadership) (err error) {
			err, results = results[0], results[1:]
			return err
		}
		must(t, p.RunElection(t.Context(), "e", client.Callbacks{Lead: lead}))
		p.wantLogged("WARN", 1)
		p.wantLogged("disk is full", 1)
	})
}

func TestShutdownAsksCampaignLeaderToResign(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		p := env.newProcess()
		l := mustGet[*client.Leadership](t)(p.Campaign(t.Context(), "e", nil))
		result := make(chan error, 1)
		go func() { result <- p.Shutdown(t.Context()) }()
		<-l.Context().Done()
		wantMatch(t, l.Context().Err(), context.Canceled)
		wantMatch(t, context.Cause(l.Context()), client.ErrClosed)
		env.wantKept("e")
		wantMatch(t, l.Err(), nil)
		wantMatch(t, l.Resign(t.Context()), nil)
		wantMatch(t, <-result, nil)
		env.wantFreed("e", client.OutcomeUnknown)
	})
}

func TestShutdownNamesTheHandlesThatItAwaits(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		p := env.newProcess()
		l, finish := mustLock(t, p.Client, "handle"), p.enter("block")
		var wg sync.WaitGroup
		for range 2 {
			wg.Go(func() { wantMatch(t, p.Shutdown(t.Context()), nil) })
		}
		env.wantKept("handle")
		env.wantKept("block")
		p.wantLogged("locks=[handle]", 1)
		wantMatch(t, errors.Join(l.Unlock(t.Context()), finish()), nil)
		wg.Wait()
	})
}

func TestIdleShutdownDoesNotWaitThroughOutage(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		p := env.newProcess(func(c *client.Config) { c.TTL = time.Minute })
		must(t, mustLock(t, p.Client, "x").Unlock(t.Context()))
		env.partition("a")
		wantMatch(t, p.Shutdown(t.Context()), nil)
	})
}

// Every step after the wait uses all of its time: the work ignores its context, the cluster is
// unreachable, and a dial function blocks.
func TestShutdownReturnsWithinASecondOfItsContext(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		b := newBlocker()
		p := env.newProcess(b.asDial, func(c *client.Config) { c.TTL = time.Minute })
		finish := p.enter("x")
		b.armed.Store(true)
		p.exit() // The client must reconnect.
		result := make(chan error, 1)
		go func() { result <- p.Shutdown(endedContext(t)) }()
		time.Sleep(time.Second)
		synctest.Wait()
		if len(result) == 0 {
			t.Error("Shutdown has not returned")
		}
		wantMatch(t, <-result, context.Canceled)
		b.release(t)
		_ = finish()
	})
}
