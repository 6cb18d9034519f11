//go:build unix

package operator

import (
	"context"
	"fmt"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// historyLock is held once, right after the cluster is deployed.
const historyLock = "finished"

// recordHold acquires and releases historyLock, and waits until the nodes have stored the record.
func (h *harness) recordHold() {
	h.mustServe("hold a lock", func(ctx context.Context, c *client.Client) error {
		lease, err := c.AcquireLease(ctx, historyLock, leaseTTL)
		if err != nil {
			return err
		}
		return lease.Release(ctx)
	})
	h.sleep(7 * time.Second) // The store writes a short hold within six seconds.
}

// checkHistory verifies that the hold of historyLock has outlived the nodes that recorded it. A
// restore or recovery may lose it, because it can lose every disk that has it.
func (h *harness) checkHistory() {
	if h.generation > 0 {
		return
	}
	var history client.History
	h.mustServe("read the history", func(ctx context.Context, c *client.Client) (err error) {
		history, err = c.History(ctx, historyLock)
		return err
	})
	if len(history.Holds) != 1 {
		h.fail("history lost", "%s has %d holds, want 1", historyLock, len(history.Holds))
	}
}

// historyWarning returns the warning that the manual says to wait out before replacing another
// node, or the empty string.
func (h *harness) historyWarning(m *machine) string {
	health, err := h.clusterHealth(m)
	if err != nil {
		return fmt.Sprintf("cluster health on %s: %v", m, err)
	}
	for _, s := range health.Servers {
		if s.HistoryCopy != "" {
			return fmt.Sprintf("%s has not copied the history: %s", s.Name, s.HistoryCopy)
		}
	}
	return ""
}
