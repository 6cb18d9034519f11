package client_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
)

// TestExplain checks the obstacle that is reported for each kind of conflict.
func TestExplain(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, env *testEnv) {
		a, b := env.newClient("a"), env.newClient("b")
		expect := func(name string, want client.Obstacle, opts ...client.Option) client.Explanation {
			t.Helper()
			explanation, err := b.Explain(t.Context(), name, opts...)
			if err != nil || explanation.Obstacle != want || explanation.Lock.Name != name {
				t.Errorf("%s: got %+v, %v, want obstacle %v", name, explanation, err, want)
			}
			return explanation
		}
		expect("x", client.ObstacleNone)
		l := mustLock(t, a, "x")
		held := expect("x", client.ObstacleHeld)
		if len(held.Lock.Holders) != 1 || held.Lock.Holders[0].Identity != "a" || held.Left != 0 {
			t.Errorf("held lock: got %+v, want holder a and no time limit", held)
		}
		expect("x", client.ObstacleKind, client.Slots(3))
		go func() { _, _ = a.LockAll(t.Context(), []string{"y", "x"}) }()
		time.Sleep(time.Second)
		if explanation := expect("y", client.ObstacleQueue, client.Shared()); len(explanation.Elsewhere) != 1 ||
			explanation.Elsewhere[0] != "x" {
			t.Errorf("behind a multi-name request: got %+v, want Elsewhere = [x]", explanation)
		}
		must(t, l.Unlock(t.Context()))
		lease, err := a.AcquireLease(t.Context(), "l", time.Minute)
		must(t, err)
		if explanation := expect("l", client.ObstacleHeld); explanation.Left < 50*time.Second ||
			explanation.Left > time.Minute {
			t.Errorf("one-minute lease: got %+v, want 50s to 1m left", explanation)
		}
		must(t, lease.Release(t.Context()))
		if _, err := b.Explain(t.Context(), ""); err == nil {
			t.Error("an empty name was accepted, want an error")
		}
		if _, err := b.Explain(t.Context(), "x", client.AnyItem(), client.Shared()); err == nil {
			t.Error("conflicting options were accepted, want an error")
		}
	})
}
