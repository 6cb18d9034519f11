//go:build unix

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

// takeTurns runs three concurrent critical sections on one name and checks that none overlap.
func takeTurns(ctx context.Context, t *testing.T, c *client.Client, name string, opts ...client.Option) {
	t.Helper()
	var inside atomic.Int32
	var tasks sync.WaitGroup
	for range 3 {
		tasks.Go(func() {
			err := c.WithLock(ctx, name, func(context.Context, *client.Lock) error {
				defer inside.Add(-1)
				if inside.Add(1) > 1 {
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
	bubble(t, 1, func(t *testing.T, w *world) {
		c := w.client("c")
		parent := mustLock(t, c, "job")
		takeTurns(parent.Context(), t, c, "row")
		takeTurns(parent.Context(), t, c, "row", client.Reentrant())
		must(t, parent.Unlock(t.Context()))
		takeTurns(context.WithoutCancel(parent.Context()), t, c, "job", client.Reentrant())
	})
}

func TestSiblingsDoNotReenterARevokedAncestor(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c, p := w.proxied("c")
		parent := mustLock(t, c, "job")
		p.drop(wire.TypeRevoked)
		must(t, w.client("b").Break(t.Context(), "job", parent.Token(), client.BreakOptions{Now: true}))
		takeTurns(context.WithoutCancel(parent.Context()), t, c, "job", client.Reentrant())
	})
}

func TestNestedRequestForAnAncestorsName(t *testing.T) {
	bubble(t, 1, func(t *testing.T, w *world) {
		c := w.client("c")
		outer := mustLock(t, c, "a")
		several := got[*client.Lock](t)(c.LockAll(outer.Context(), []string{"b", "c"}))
		lease := got[*client.Lease](t)(c.AcquireLease(several.Context(), "d", time.Hour))
		ctx := lease.Context()

		again := got[*client.Lock](t)(c.Lock(ctx, "a", client.Reentrant()))
		if again.Token() != outer.Token() {
			t.Errorf("re-entry has token %d, want %d", again.Token(), outer.Token())
		}
		for what, err := range map[string]error{
			"same name":      errOf(c.Lock(ctx, "a")),
			"second name":    errOf(c.TryLock(ctx, "c")),
			"several names":  errOf(c.LockAll(ctx, []string{"x", "a"})),
			"lease":          errOf(c.AcquireLease(ctx, "a", time.Minute)),
			"other mode":     errOf(c.Lock(ctx, "a", client.Reentrant(), client.Shared())),
			"one of several": errOf(c.Lock(ctx, "b", client.Reentrant())),
		} {
			if !errors.Is(err, client.ErrAlreadyHeld) {
				t.Errorf("%s: got %v, want ErrAlreadyHeld", what, err)
			}
		}

		slot := mustLock(t, c, "pool", client.Slots(2))
		second := got[*client.Lock](t)(c.Lock(slot.Context(), "pool", client.Slots(2)))
		if _, err := c.Lock(second.Context(), "pool", client.Slots(2)); !errors.Is(err, client.ErrDeadlock) {
			t.Errorf("third of two slots: got %v, want ErrDeadlock", err)
		}
	})
}

func errOf[T any](_ T, err error) error { return err }

// drop discards the node's messages of one type.
func (p *proxy) drop(of wire.Type) {
	p.set(func() {
		p.down = func(m wire.Message) []wire.Message {
			if m.Type() == of {
				return nil
			}
			return []wire.Message{m}
		}
	})
}
