package admission

import (
	"testing"
	"time"
)

func TestMaxClientsLeavesSpareDescriptors(t *testing.T) {
	const httpConns = 256
	for _, files := range []int{0, 1, 100, 200, 1024, 10_000, 1 << 20} {
		n := MaxClients(uint64(files), httpConns)
		available := max(files-512, files/2) // for the client port
		if n < 1 || available > 100 && (n > available-48 || n < available*8/10-64) {
			t.Errorf("MaxClients(%d, %d) = %d, want a positive limit that uses most of %d descriptors but spares 48",
				files, httpConns, n, available)
		}
	}
}

func TestOldestPendingConnectionIsEvictedAfterGrace(t *testing.T) {
	const total = 1 + maxReadOnly + minPending
	c, start := NewController[int](1), time.Unix(1, 0)
	for conn := 1; conn <= total; conn++ {
		c.AdmitPending(conn, start)
	}
	if evicted, retryAfter := c.AdmitPending(total+1, start); evicted != 0 || retryAfter != HelloGrace {
		t.Errorf("AdmitPending during the grace period = %d, %v, want 0, %v", evicted, retryAfter, HelloGrace)
	}
	if evicted, retryAfter := c.AdmitPending(total+1, start.Add(HelloGrace)); evicted != 1 || retryAfter != 0 {
		t.Errorf("AdmitPending after the grace period = %d, %v, want 1, 0s", evicted, retryAfter)
	}
	if _, ok := c.AdmitClient(1, false); ok {
		t.Error("evicted connection was admitted as a client")
	}
}

func TestReadOnlyClientsAndNodesAreAdmittedBeyondClientLimit(t *testing.T) {
	const client, readOnly, node = 1, 2, 3
	c := NewController[int](1)
	for _, conn := range []int{client, readOnly, node} {
		c.AdmitPending(conn, time.Unix(1, 0))
	}
	c.AdmitClient(client, false)
	if _, ok := c.AdmitClient(readOnly, false); ok {
		t.Error("second client was admitted with a limit of 1")
	}
	if asReadOnly, ok := c.AdmitClient(readOnly, true); !asReadOnly || !ok {
		t.Errorf("read-only client: got asReadOnly = %t, ok = %t, want both true", asReadOnly, ok)
	}
	if _, ok := c.AdmitNode(node, 7, true); !ok {
		t.Error("listed node was rejected")
	}
	if c.MakeRegular(readOnly) {
		t.Error("read-only client became a regular client without a free slot")
	}
	c.Remove(client)
	if !c.MakeRegular(readOnly) {
		t.Error("read-only client did not become a regular client after a slot was freed")
	}
}
