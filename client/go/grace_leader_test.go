//go:build unix

package client_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/lockd"
)

// TestGraceContinuesAcrossLeaders restarts the leader twice during a grace period. The hold must
// end near the end of the grace, and only after the holder has given it up.
func TestGraceContinuesAcrossLeaders(t *testing.T) {
	bubble(t, 3, func(t *testing.T, w *world) {
		const grace = 2 * time.Minute
		a, b, ctx := w.client("a"), w.client("b"), t.Context()
		stuck := mustLock(t, a, "x")
		start := time.Now()
		must(t, b.Break(ctx, "x", stuck.Token(), client.BreakOptions{Grace: grace}))
		for range 2 {
			time.Sleep(grace / 3)
			for i := range w.Endpoints() {
				if got[lockd.NodeStatus](t)(w.Server(i).Status(ctx)).Role == "leader" {
					w.Stop(i)
					w.Run(i)
					w.WaitReady()
					break
				}
			}
		}
		if err := stuck.Err(); err != nil {
			t.Errorf("the holder lost its lock during the grace: %v", err)
		}
		mustLock(t, b, "x")
		if took := time.Since(start); took < grace || took > grace+client.DefaultTTL || stuck.Err() == nil {
			t.Errorf("granted after %v, want about %v; the old holder's error is %v", took, grace, stuck.Err())
		}
	})
}
