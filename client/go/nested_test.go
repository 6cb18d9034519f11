package client_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// checkMutualExclusion runs three concurrent critical sections on one name and checks that they do
// not overlap.
func checkMutualExclusion(ctx context.Context, t *testing.T, c *client.Client, name string, opts ...client.Option) {
	t.Helper()
	var active atomic.Int32
	var tasks sync.WaitGroup
	for range 3 {
		tasks.Go(func() {
			err := c.WithLock(ctx, name, func(context.Context, *client.Lock) error {
				defer active.Add(-1)
				if active.Add(1) > 1 {
					return errors.New("two tasks hold the exclusive lock")
				}
				time.Sleep(time.Second)
				synctest.Wait()
				return nil
			}, opts...)
			if err != nil {
				t.Error(err)
			}
		})
	}
	tasks.Wait()
}

func TestSiblingsExcludeEachOther(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("c")
		parent := mustLock(t, c, "job")
		checkMutualExclusion(parent.Context(), t, c, "row")
		checkMutualExclusion(parent.Context(), t, c, "row", client.Reentrant())
		must(t, parent.Unlock(t.Context()))
		checkMutualExclusion(context.WithoutCancel(parent.Context()), t, c, "job", client.Reentrant())
	})
}

func TestSiblingsDoNotReenterARevokedAncestor(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("c")
		parent := mustLock(t, c, "job")
		p.drop(wire.TypeRevoked)
		must(t, env.newClient("b").Break(t.Context(), "job", parent.Token(), client.BreakOptions{Now: true}))
		checkMutualExclusion(context.WithoutCancel(parent.Context()), t, c, "job", client.Reentrant())
	})
}

func TestNestedRequestForEnclosingLock(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c := env.newClient("c")
		outer := mustLock(t, c, "a")
		multi := mustGet[*client.Lock](t)(c.LockAll(outer.Context(), []string{"b", "c"}))
		lease := mustGet[*client.Lease](t)(c.AcquireLease(multi.Context(), "d", time.Hour))
		ctx := lease.Context()

		reentered := mustGet[*client.Lock](t)(c.Lock(ctx, "a", client.Reentrant()))
		if reentered.Token() != outer.Token() {
			t.Errorf("re-entry has token %d, want %d", reentered.Token(), outer.Token())
		}
		for name, err := range map[string]error{
			"same name":      errOf(c.Lock(ctx, "a")),
			"second name":    errOf(c.TryLock(ctx, "c")),
			"several names":  errOf(c.LockAll(ctx, []string{"x", "a"})),
			"lease":          errOf(c.AcquireLease(ctx, "a", time.Minute)),
			"other mode":     errOf(c.Lock(ctx, "a", client.Reentrant(), client.Shared())),
			"one of several": errOf(c.Lock(ctx, "b", client.Reentrant())),
		} {
			if !errors.Is(err, client.ErrAlreadyHeld) {
				t.Errorf("%s: got %v, want ErrAlreadyHeld", name, err)
			}
		}

		slot := mustLock(t, c, "pool", client.Slots(2))
		second := mustGet[*client.Lock](t)(c.Lock(slot.Context(), "pool", client.Slots(2)))
		if _, err := c.Lock(second.Context(), "pool", client.Slots(2)); !errors.Is(err, client.ErrAlreadyHeld) {
			t.Errorf("third of two slots: got %v, want ErrAlreadyHeld", err)
		}
	})
}

func errOf[T any](_ T, err error) error { return err }

// drop discards all messages of the given type that a node sends.
func (p *proxy) drop(msgType wire.Type) {
	p.withMutex(func() {
		p.onResponse = func(m wire.Message) []wire.Message {
			if m.Type() == msgType {
				return nil
			}
			return []wire.Message{m}
		}
	})
}
