package historystore_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
)

func TestRecentDurationsExcludeMinimumHoldAndUnstartedRuns(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		e := n.acquire("job")
		e.Retained = true
		e.WorkEnd = &locktable.WorkEnd{At: e.Since + 3*time.Second}
		n.sleep(40 * time.Second)
		n.end(e, locktable.Released)
		n.end(n.acquire("job"), locktable.Released)
		for restarts := range 2 {
			if got := n.store.RecentDurations("job"); !slices.Equal(got, []time.Duration{3 * time.Second}) {
				t.Errorf("after %d restarts: got %v, want 3s", restarts, got)
			}
			n.stop()
			n.open()
		}
	})
}
