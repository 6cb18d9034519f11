package lockdtest_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/cron"
	"github.com/lockd/lockd/client/go/lockdtest"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/tier"
)

// onBothClocks runs test in real time and in a bubble.
func onBothClocks(t *testing.T, test func(*testing.T)) {
	t.Helper()
	t.Parallel()
	t.Run("real", func(t *testing.T) {
		t.Parallel()
		test(t)
	})
	t.Run("bubble", func(t *testing.T) {
		t.Parallel()
		synctest.Test(t, test)
	})
}

func mustLock(t testing.TB, c *client.Client, name string, opts ...client.Option) *client.Lock {
	t.Helper()
	l, err := c.TryLock(t.Context(), name, opts...)
	if err != nil {
		t.Fatal(err)
	}
	return l
}

func newClient(t *testing.T, cfg client.Config) *client.Client {
	t.Helper()
	c, err := client.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close(t.Context()) })
	return c
}

func wantError(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Errorf("got error %v, want %v", got, want)
	}
}

func TestStartsEmptyAtNewestVersion(t *testing.T) {
	onBothClocks(t, func(t *testing.T) {
		c, _ := lockdtest.Start(t)
		s, err := c.Status(t.Context(), "")
		if err != nil || s.ClusterVersion != locktable.MaxVersion || s.Locks != 0 || s.HTTP != "off" {
			t.Errorf("got status %+v, error %v; want version %d, no locks and no HTTP port",
				s, err, locktable.MaxVersion)
		}
		mustLock(t, c, "a")
	})
}

func TestIgnoresEnvironmentAndWritesNoFiles(t *testing.T) {
	tier.System(t)
	dir := t.TempDir()
	t.Chdir(dir)
	for _, name := range []string{"TMPDIR", "HOME", "LOCKD_DATA_DIR"} {
		t.Setenv(name, dir)
	}
	for _, name := range []string{
		"LOCKD_ENDPOINTS", "LOCKD_IDENTITY", "LOCKD_TLS", "LOCKD_CACERT", "LOCKD_CREDENTIAL_FILE", "LOCKD_CONFIG",
		"OTEL_TRACES_EXPORTER", "OTEL_SDK_DISABLED",
	} {
		t.Setenv(name, "in\tvalid")
	}
	c, node := lockdtest.Start(t)
	mustLock(t, c, "a")
	node.Lose("a")
	if files, err := os.ReadDir(dir); err != nil || len(files) > 0 {
		t.Errorf("got files %v, error %v; want none", files, err)
	}
}

func TestHold(t *testing.T) {
	onBothClocks(t, func(t *testing.T) {
		c, node := lockdtest.Start(t)
		held := node.Hold("a")
		_, err := c.TryLock(t.Context(), "a")
		wantError(t, err, client.ErrNotAcquired)
		if leader, err := c.Leader(t.Context(), "a"); err != nil || leader.Identity != "lockdtest" {
			t.Errorf("got leader %+v, error %v; want lockdtest", leader, err)
		}
		if err := held.Unlock(t.Context()); err != nil {
			t.Fatal(err)
		}
		mustLock(t, c, "a")
	})
}

func TestHoldAndLoseControlScheduledJob(t *testing.T) {
	onBothClocks(t, func(t *testing.T) {
		c, node := lockdtest.Start(t)
		yearly := "0 0 1 " + time.Now().AddDate(0, 6, 0).Format("Jan") + " * UTC"
		tryRun := func() error {
			return c.WithLock(t.Context(), "a", func(context.Context, *client.Lock) error { return nil },
				client.Every(yearly), client.MaxWait(0))
		}
		plain := node.Hold("a")
		wantError(t, tryRun(), client.ErrMissed)
		wantError(t, plain.Unlock(t.Context()), nil)

		replica := node.Hold("a", client.Every(yearly))
		wantError(t, replica.SetResult(client.Result{Outcome: client.OutcomeSucceeded}), nil)
		wantError(t, replica.Unlock(t.Context()), nil)
		for range 2 {
			wantError(t, tryRun(), client.ErrSkipped)
			node.Lose("a")
			wantError(t, tryRun(), nil)
		}
	})
}

// holders lists the ways to hold the lock "a". Each returns the context of the hold.
var holders = map[string]func(context.Context, *client.Client) (context.Context, error){
	"lock": func(ctx context.Context, c *client.Client) (context.Context, error) {
		return contextOf(c.Lock(ctx, "a"))
	},
	"several names": func(ctx context.Context, c *client.Client) (context.Context, error) {
		return contextOf(c.LockAll(ctx, []string{"b", "a"}))
	},
	"minimum hold": func(ctx context.Context, c *client.Client) (context.Context, error) {
		return contextOf(c.Lock(ctx, "a", client.AtLeast(time.Hour)))
	},
	"election": func(ctx context.Context, c *client.Client) (context.Context, error) {
		return contextOf(c.Campaign(ctx, "a", nil))
	},
	"lease": func(ctx context.Context, c *client.Client) (context.Context, error) {
		return contextOf(c.AcquireLease(ctx, "a", 24*time.Hour))
	},
}

func contextOf[H interface{ Context() context.Context }](hold H, err error) (context.Context, error) {
	if err != nil {
		return nil, err
	}
	return hold.Context(), nil
}

// TestLoseIsDeliveredOnReturn calls Lose after the grant, concurrently with the request, and
// concurrently with the end of a wait.
func TestLoseIsDeliveredOnReturn(t *testing.T) {
	onBothClocks(t, func(t *testing.T) {
		c, node := lockdtest.Start(t)
		for kind, acquire := range holders {
			for i := range 12 {
				moment := []string{"after", "during", "queued"}[i%3]
				var blocker *client.Lock
				if moment == "queued" {
					blocker = node.Hold("a")
				}
				var cause func() error
				returned := make(chan struct{})
				go func() {
					defer close(returned)
					ctx, err := acquire(t.Context(), c)
					cause = func() error {
						if err != nil {
							return err
						}
						return context.Cause(ctx)
					}
				}()
				switch moment {
				case "after":
					<-returned
				case "queued":
					awaitWaiter(t, c)
					go func() { _ = blocker.Unlock(t.Context()) }()
				}
				node.Lose("a")
				<-returned
				if err := cause(); !errors.Is(err, client.ErrBroken) {
					t.Fatalf("%s, %s: got error %v, want a broken hold", kind, moment, err)
				}
			}
		}
	})
}

// awaitWaiter waits until the lock "a" has a waiter.
func awaitWaiter(t *testing.T, c *client.Client) {
	t.Helper()
	for {
		info, err := c.Get(t.Context(), "a")
		if err != nil {
			t.Fatal(err)
		}
		if info.Waiting > 0 {
			return
		}
	}
}

func TestLoseEndsOnlyHoldsOfCodeUnderTest(t *testing.T) {
	onBothClocks(t, func(t *testing.T) {
		c, node := lockdtest.Start(t)
		other := node.Hold("a", client.Shared())
		first := mustLock(t, c, "a", client.Shared())
		second := mustLock(t, newClient(t, node.Config()), "a", client.Shared())
		unrelated := mustLock(t, c, "b")
		node.Lose("a")
		wantError(t, first.Err(), client.ErrLockLost)
		wantError(t, second.Err(), client.ErrLockLost)
		wantError(t, errors.Join(other.Unlock(t.Context()), unrelated.Unlock(t.Context())), nil)
	})
}

func TestLoseFromInsideJob(t *testing.T) {
	onBothClocks(t, func(t *testing.T) {
		c, node := lockdtest.Start(t)
		err := c.WithLock(t.Context(), "a", func(ctx context.Context, _ *client.Lock) error {
			node.Lose("a")
			wantError(t, context.Cause(ctx), client.ErrLockLost)
			return nil
		})
		wantError(t, err, client.ErrLockLost)
	})
}

func TestLoseInGoroutine(t *testing.T) {
	onBothClocks(t, func(t *testing.T) {
		c, node := lockdtest.Start(t)
		go node.Lose("a")
		wantError(t, holdUntilCanceled(t.Context(), c), client.ErrBroken)
	})
}

func holdUntilCanceled(ctx context.Context, c *client.Client) error {
	return c.WithLock(ctx, "a", func(ctx context.Context, _ *client.Lock) error {
		<-ctx.Done()
		return nil
	})
}

func TestLoseLeaseByReference(t *testing.T) {
	onBothClocks(t, func(t *testing.T) {
		c, node := lockdtest.Start(t)
		lease, err := c.AcquireLease(t.Context(), "a", time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		renewed := newClient(t, node.Config()).Lease(lease.Ref())
		wantError(t, renewed.Renew(t.Context(), time.Hour), nil)
		node.Lose("a")
		wantError(t, lease.Err(), client.ErrLockLost)
		wantError(t, renewed.Err(), client.ErrLockLost)
	})
}

func TestLoseRepeatedElection(t *testing.T) {
	onBothClocks(t, func(t *testing.T) {
		c, node := lockdtest.Start(t)
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		leading, lost, done := make(chan struct{}, 3), make(chan error, 3), make(chan error, 1)
		go func() {
			done <- c.RunElection(ctx, "a", client.Callbacks{
				Lead: func(ctx context.Context, _ *client.Leadership) error {
					leading <- struct{}{}
					<-ctx.Done()
					return nil
				},
				Lost: func(err error) { lost <- err },
			})
		}()
		for range 2 {
			<-leading
			node.Lose("a")
			wantError(t, <-lost, client.ErrLockLost)
		}
		cancel()
		wantError(t, <-done, context.Canceled)
	})
}

func TestLoseCronJobs(t *testing.T) {
	onBothClocks(t, func(t *testing.T) {
		c, node := lockdtest.Start(t)
		locker, lockerErr := cron.NewLocker[cron.Lock](c, "jobs/", time.Minute)
		elector, electorErr := cron.NewElector(c, "scheduler", time.Minute)
		if err := errors.Join(lockerErr, electorErr); err != nil {
			t.Fatal(err)
		}
		_, err := locker.Lock(t.Context(), "report")
		if err := errors.Join(err, elector.IsLeader(t.Context())); err != nil {
			t.Fatal(err)
		}
		for name, newContext := range map[string]func(context.Context) (context.Context, context.CancelFunc){
			"jobs/report": locker.Context, "scheduler": elector.Context,
		} {
			ctx, cancel := newContext(t.Context())
			wantError(t, ctx.Err(), nil)
			node.Lose(name)
			wantError(t, ctx.Err(), context.Canceled)
			wantError(t, context.Cause(ctx), client.ErrLockLost)
			cancel()
		}
	})
}

func TestLoseEndsMinimumHold(t *testing.T) {
	onBothClocks(t, func(t *testing.T) {
		c, node := lockdtest.Start(t)
		locker, err := cron.NewLocker[cron.Lock](c, "jobs/", time.Hour)
		wantError(t, err, nil)
		for range 2 {
			run, err := locker.Lock(t.Context(), "report")
			if err != nil {
				t.Fatal(err)
			}
			wantError(t, run.Unlock(t.Context()), nil)
			_, err = locker.Lock(t.Context(), "report")
			wantError(t, err, client.ErrNotAcquired)
			node.Lose("jobs/report")
		}

		shared := []client.Option{client.Shared(), client.AtLeast(time.Hour)}
		other := node.Hold("a", shared...)
		wantError(t, errors.Join(other.Unlock(t.Context()), mustLock(t, c, "a", shared...).Unlock(t.Context())), nil)
		node.Lose("a")
		if info, err := c.Get(t.Context(), "a"); len(info.Holders) != 1 || info.Holders[0].Token != other.Token() {
			t.Errorf("got holders %+v and error %v, want only the minimum hold of Hold", info.Holders, err)
		}
	})
}

func TestLoseWaitsForScheduledJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, node := lockdtest.Start(t)
		done := make(chan error, 1)
		go func() {
			time.Sleep(5 * time.Minute)
			done <- c.WithLock(t.Context(), "a", func(context.Context, *client.Lock) error {
				time.Sleep(time.Millisecond)
				return nil
			})
		}()
		node.Lose("a")
		wantError(t, <-done, client.ErrLockLost)
	})
}

func TestLocksSurviveFakeTime(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, node := lockdtest.Start(t)
		own, other := mustLock(t, c, "a"), node.Hold("b")
		time.Sleep(30 * time.Minute) // longer than the TTL of any session
		wantError(t, errors.Join(own.Err(), other.Err()), nil)
		node.Lose("a")
		wantError(t, own.Err(), client.ErrBroken)
	})
}

func TestDisconnectExpiresLocks(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c, node := lockdtest.Start(t)
		own, other := mustLock(t, c, "a"), node.Hold("b")
		node.Disconnect()
		wantError(t, own.Err(), nil)
		time.Sleep(client.DefaultTTL)
		wantError(t, own.Err(), client.ErrSessionExpired)
		wantError(t, node.Hold("a").Unlock(t.Context()), nil)
		wantError(t, other.Err(), nil)

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := c.Lock(ctx, "c")
		wantError(t, err, client.ErrUnavailable)
		node.Reconnect()
		mustLock(t, c, "c")
		node.Disconnect() // the cleanup must not need the node
	})
}

func TestLoseAroundOutage(t *testing.T) {
	onBothClocks(t, func(t *testing.T) {
		c, node := lockdtest.Start(t)
		during, after := mustLock(t, c, "during"), mustLock(t, c, "after")
		lease, err := c.AcquireLease(t.Context(), "lease", time.Hour)
		if err != nil {
			t.Fatal(err)
		}
		node.Disconnect()
		node.Lose("during")
		wantError(t, during.Err(), nil)
		node.Reconnect()
		node.Lose("after")
		wantError(t, after.Err(), client.ErrBroken)
		<-during.Context().Done()
		wantError(t, during.Err(), client.ErrBroken)
		node.Lose("lease")
		wantError(t, lease.Renew(t.Context(), time.Hour), client.ErrNotHeld)
	})
}

func TestEndpoint(t *testing.T) {
	tier.System(t)
	t.Parallel()
	_, node := lockdtest.Start(t)
	c := newClient(t, client.Config{Endpoints: []string{node.Endpoint()}})
	nodes, err := c.Nodes(t.Context())
	if err != nil || len(nodes) != 1 || nodes[0].Address != node.Endpoint() {
		t.Errorf("got nodes %+v, error %v; want only the address %s", nodes, err, node.Endpoint())
	}
	l := mustLock(t, c, "a")
	node.Lose("a")
	<-l.Context().Done()
	wantError(t, l.Err(), client.ErrBroken)

	node.Disconnect()
	conn, err := net.Dial("tcp", node.Endpoint())
	if err != nil {
		t.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 1)); err == nil {
		t.Error("a disconnected node sent data")
	}
	_ = conn.Close()
	node.Reconnect()
	mustLock(t, c, "a")
}

// A recordingTB records the output of a test instead of failing.
type recordingTB struct {
	scopedTB
	failed bool
	output strings.Builder
}

func (t *recordingTB) Failed() bool                    { return t.failed }
func (t *recordingTB) Logf(format string, args ...any) { fmt.Fprintf(&t.output, format+"\n", args...) }
func (t *recordingTB) Fatal(args ...any)               { t.Fatalf("%s", fmt.Sprint(args...)) }

func (t *recordingTB) Fatalf(format string, args ...any) {
	t.Logf(format, args...)
	t.failed = true
	runtime.Goexit()
}

func TestFailedLoseStopsJob(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		recorder := &recordingTB{TB: t}
		c, node := lockdtest.Start(recorder)
		go node.Lose("b")
		wantError(t, holdUntilCanceled(t.Context(), c), client.ErrClosed)
		recorder.finish()
		const want = `Lose("b"): the code under test did not hold the lock within 1h0m10s (locks in use: ["a"])`
		if got := recorder.output.String(); !strings.Contains(got, want) {
			t.Errorf("got output %q, want %q", got, want)
		}
	})
}

func TestOutput(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		run  func(*lockdtest.Node)
		want string
	}{
		"success":      {func(n *lockdtest.Node) { n.Disconnect() }, ""},
		"never held":   {func(n *lockdtest.Node) { go n.Lose("b") }, "the test ended before"},
		"invalid name": {func(n *lockdtest.Node) { n.Lose("") }, "invalid name"},
		"held":         {func(n *lockdtest.Node) { n.Hold("a") }, `Hold: `},
		"endpoint":     {func(n *lockdtest.Node) { n.Endpoint() }, "use Node.Config"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			synctest.Test(t, func(t *testing.T) {
				recorder := &recordingTB{TB: t}
				c, node := lockdtest.Start(recorder)
				mustLock(t, c, "a")
				done := make(chan struct{})
				go func() {
					defer close(done)
					test.run(node)
				}()
				<-done
				time.Sleep(time.Minute)
				recorder.finish()
				got := recorder.output.String()
				if test.want == "" && got != "" {
					t.Errorf("got output %q from a test that passed", got)
				}
				if test.want != "" && (!strings.Contains(got, test.want) || !strings.Contains(got, "source=node")) {
					t.Errorf("got output %q, want %q and the node's log", got, test.want)
				}
			})
		})
	}
}
