//go:build unix

package testcluster

import (
	"context"
	"encoding/json"
	"net/http"
	"time"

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
