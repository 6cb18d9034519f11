package httpapi_test

import (
	"fmt"
	"io"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

func advance(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// withOwnConnections returns a copy of n that shares no HTTP connection with it.
func (n *testNode) withOwnConnections() *testNode {
	own := *n
	own.http = &http.Client{Transport: n.http.Transport.(*http.Transport).Clone()} //nolint:errcheck // see connect
	n.t.Cleanup(own.http.CloseIdleConnections)
	return &own
}

// Every request of the flood leaves its connection open.
func TestFloodLeavesRoomForOtherRequests(t *testing.T) {
	tier.System(t)
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 1, testcluster.BubbleLocalHTTP)
		n := connect(t, c, 0)
		_, held := n.acquire("held", "")
		c.Nodes[0].Config.Disk.SetSyncDelay(2 * time.Second)
		var wg sync.WaitGroup
		var rejected atomic.Int64
		for i := range admin.MaxConnections + 10 {
			wg.Go(func() {
				resp := n.withOwnConnections().do("POST", fmt.Sprint("/v1/locks/", i), "")
				_, _ = io.Copy(io.Discard, resp.Body)
				_ = resp.Body.Close()
				isShed := resp.StatusCode == http.StatusServiceUnavailable && resp.Header.Get("Retry-After") != ""
				if isShed && i >= 128 { // that many fit under any open file limit
					rejected.Add(1)
				} else if resp.StatusCode != http.StatusOK {
					t.Errorf("request %d: got %s", i, resp.Status)
				}
			})
			advance(time.Millisecond)
		}
		c.Nodes[0].Config.Disk.SetSyncDelay(0)
		for _, r := range []struct{ method, path string }{{"GET", "/health"}, {"PUT", held.URL}, {"DELETE", held.URL}} {
			resp := n.withOwnConnections().do(r.method, r.path, "")
			_ = resp.Body.Close()
			if resp.StatusCode >= http.StatusMultipleChoices {
				t.Errorf("%s %s: got %s, want a success", r.method, r.path, resp.Status)
			}
		}
		wg.Wait()
		if rejected.Load() < admin.MaxConnections/2 {
			t.Errorf("got %d rejections, want at least half of the connections", rejected.Load())
		}
	})
}

func TestAbandonedRequestCostsNoEntry(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 1, testcluster.BubbleLocalHTTP)
		n := connect(t, c, 0)
		_, before := n.acquire("before", "")
		c.Net.DelayOneWay("client", c.Name(0), time.Millisecond) // the close arrives with the request
		for _, query := range []string{"", "?wait=1s"} {
			conn, err := c.Net.Host("client").Dial(t.Context(), c.Addresses(0).HTTP)
			if err != nil {
				t.Fatal(err)
			}
			_, _ = fmt.Fprintf(conn, "POST /v1/locks/a%s HTTP/1.1\r\nHost: localhost\r\n\r\n", query)
			_ = conn.Close()
			advance(100 * time.Millisecond)
		}
		if _, after := n.acquire("after", ""); after.Token != before.Token+1 {
			t.Errorf("got token %d after %d, want no grant in between", after.Token, before.Token)
		}
	})
}
