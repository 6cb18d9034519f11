package metrics

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/tier"
)

func samplePools() []locktable.PoolStatus {
	return []locktable.PoolStatus{
		{Name: "orders", Size: 20, Free: 1, Moving: 5, Overdue: 2, Delayed: 4, Members: 6, Waiting: 7},
		{Name: "shrunk", Size: 2, Moving: 8, Members: 1},
	}
}

func TestPoolMetrics(t *testing.T) {
	m, scrape := newTestMetrics(t)
	recordAll(t, m)
	want := []string{
		`lockd_pool_items{lockd_pool_name="orders",lockd_state="delayed"} 4`,
		`lockd_pool_items{lockd_pool_name="orders",lockd_state="free"} 1`,
		`lockd_pool_items{lockd_pool_name="orders",lockd_state="held"} 10`,
		`lockd_pool_items{lockd_pool_name="orders",lockd_state="moving"} 3`,
		`lockd_pool_items{lockd_pool_name="orders",lockd_state="overdue"} 2`,
		`lockd_pool_items{lockd_pool_name="shrunk",lockd_state="delayed"} 0`,
		`lockd_pool_items{lockd_pool_name="shrunk",lockd_state="free"} 0`,
		`lockd_pool_items{lockd_pool_name="shrunk",lockd_state="held"} 0`,
		`lockd_pool_items{lockd_pool_name="shrunk",lockd_state="moving"} 8`,
		`lockd_pool_items{lockd_pool_name="shrunk",lockd_state="overdue"} 0`,
		`lockd_pool_members{lockd_pool_name="orders"} 6`,
		`lockd_pool_members{lockd_pool_name="shrunk"} 1`,
		`lockd_pool_waiters{lockd_pool_name="orders"} 7`,
		`lockd_pool_waiters{lockd_pool_name="shrunk"} 0`,
		`lockd_pools 2`,
	}
	if diff := cmp.Diff(want, regexp.MustCompile(`(?m)^lockd_pool.*`).FindAllString(scrape(), -1)); diff != "" {
		t.Errorf("pool metrics (-want +got):\n%s", diff)
	}
}

func TestPoolSeriesAreBounded(t *testing.T) {
	tier.System(t)
	// In simulated time, the handler's timeout cannot turn this into a test of the machine's speed.
	synctest.Test(t, func(t *testing.T) {
		m, scrape := newTestMetrics(t)
		pools := make([]locktable.PoolStatus, maxPools+1)
		for i := range pools {
			pools[i].Name = fmt.Sprintf("%05d", i)
		}
		recordAllWith(t, m, nil, pools)
		text := scrape()
		if got := strings.Count(text, "\nlockd_pool_items{lockd_pool_name="); got != 5*maxPools {
			t.Errorf("got %d series of items, want %d", got, 5*maxPools)
		}
		wantLines(t, text, `lockd_pools 10001`, `lockd_pool_members{lockd_pool_name="09999"} 0`)
	})
}
