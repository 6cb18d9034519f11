//go:build unix

package testcluster

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/lockd"
)

// Status requests the status of node i from its HTTP port.
func (c *Processes) Status(web *http.Client, i int, timeout time.Duration) (lockd.NodeStatus, error) {
	ctx, cancel := context.WithTimeout(c.t.Context(), timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.Addresses(i).HTTP+"/status", nil)
	if err != nil {
		return lockd.NodeStatus{}, err
	}
	resp, err := web.Do(req)
	if err != nil {
		return lockd.NodeStatus{}, err
	}
	defer func() { _ = resp.Body.Close() }()
	var status lockd.NodeStatus
	if err := json.NewDecoder(resp.Body).Decode(&status); err != nil {
		return lockd.NodeStatus{}, err
	}
	return status, nil
}

// AwaitLeader returns the index of a node that reports itself as the leader.
func (c *Processes) AwaitLeader() int {
	c.t.Helper()
	for start := time.Now(); time.Since(start) < 20*time.Second; sleep.For(context.Background(), 20*time.Millisecond) {
		for i := range c.nodes {
			if status, err := c.Status(http.DefaultClient, i, 5*time.Second); err == nil && status.Role == "leader" {
				return i
			}
		}
	}
	c.t.Fatal("timed out waiting for a leader")
	return 0
}
