package client_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/wire"
)

func listNames(ctx context.Context, c *client.Client, opts ...client.ReadOption) (names []string, _ error) {
	for s, err := range c.List(ctx, "", opts...) {
		if err != nil {
			return names, err
		}
		names = append(names, s.Name)
	}
	return names, nil
}

// TestPageTimeout checks that the timeout applies to each page.
func TestPageTimeout(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, env *testEnv) {
		c, p := env.newProxiedClient("a")
		names := []string{"a", "b", "c", "d"}
		for _, name := range names {
			mustLock(t, c, name)
		}
		// Each page has one lock, and its first attempt is rejected with a delay of one second.
		delayed := false
		p.withMutex(func() {
			p.onRequest = func(m wire.Message) (toNode, toClient []wire.Message) {
				if list, ok := m.(*wire.List); ok {
					if delayed = !delayed; delayed {
						f := &wire.Failure{ID: list.ID, Code: wire.NoLeader, NoEffect: true, RetryAfter: time.Second}
						return nil, []wire.Message{f}
					}
					list.Limit = 1
				}
				return []wire.Message{m}, nil
			}
		})
		got, err := listNames(t.Context(), c, client.PageTimeout(2*time.Second))
		if err != nil || !slices.Equal(got, names) {
			t.Errorf("pages within the timeout: got %q, %v; want %q", got, err, names)
		}
		_, err = listNames(t.Context(), c, client.PageTimeout(time.Second/2))
		if !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("page beyond the timeout: got %v, want DeadlineExceeded", err)
		}
		for _, size := range []int{-1, 1001} {
			if _, err := listNames(t.Context(), c, client.PageSize(size)); !errors.Is(err, client.ErrInvalid) {
				t.Errorf("page size %d: got %v, want ErrInvalid", size, err)
			}
		}
	})
}
