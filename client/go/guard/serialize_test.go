package guard_test

import (
	"context"
	"errors"
	"io"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go/guard"
)

func TestNextHolderWaitsForAdmittedWrite(t *testing.T) {
	gate := guard.Gate{Valid: allValid}
	path := filepath.Join(t.TempDir(), "fence")
	for name, do := range map[string]func(context.Context, uint64, func() error) error{
		"gate": func(ctx context.Context, token uint64, fn func() error) error {
			return gate.Do(ctx, "a", token, token, fn)
		},
		"file": func(ctx context.Context, token uint64, fn func() error) error {
			return guard.WithFile(ctx, path, token, fn)
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			mustNotRun := func() error { return errors.New("callback was called unexpectedly") }
			next := make(chan error, 1)
			err := do(t.Context(), 9, func() error {
				go func() { next <- do(t.Context(), 10, func() error { return io.EOF }) }()
				ctx, cancel := context.WithTimeout(t.Context(), time.Second)
				defer cancel()
				return do(ctx, 11, mustNotRun)
			})
			if !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: call during a write = %v, want DeadlineExceeded", name, err)
			}
			if err := <-next; !errors.Is(err, io.EOF) {
				t.Errorf("%s: call after the write = %v, want the callback's error", name, err)
			}
			if err := do(t.Context(), 9, mustNotRun); !errors.Is(err, guard.ErrStale) {
				t.Errorf("%s: call by the old holder = %v, want ErrStale", name, err)
			}
		})
	}
}

func TestGateDoWaitsOnlyForItsResource(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		gate := guard.Gate{Valid: allValid}
		other := func() error { return gate.Do(t.Context(), "b", 1, 1, func() error { return nil }) }
		if err := gate.Do(t.Context(), "a", 2, 2, other); err != nil {
			t.Error(err)
		}
	})
}
