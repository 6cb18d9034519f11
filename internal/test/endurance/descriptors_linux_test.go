package endurance

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestRestartsDoNotLeakDescriptors runs nodes with real files and sockets in the test process. It
// repeatedly transfers the leadership and stops or crashes each node, while clients connect to the
// client and HTTP ports. The numbers of file descriptors, memory mappings and goroutines must
// return to their values after the first round.
func TestRestartsDoNotLeakDescriptors(t *testing.T) {
	tier.Full(t)
	c := testcluster.Start(t, 3)
	n := seeds.EnvInt(t, "LOCKD_RESTARTS", 4)
	round := func() {
		for i := range 3 {
			exerciseCluster(t, c)
			if err := c.Server(i).TransferLeadership(t.Context()); err != nil {
				t.Logf("transfer leadership from %s: %v", c.Name(i), err) // it can time out on a busy machine
			}
			if i%2 == 0 {
				c.Stop(i)
			} else {
				c.Crash(i)
			}
			exerciseCluster(t, c)
			c.Run(i)
			c.WaitReady()
		}
		exerciseCluster(t, c)
	}
	round()
	baseline := countResources(t)
	// Each start adds a table file, which remains until the store is compacted.
	baseline["descriptor of N.sst"] += 3 * n
	baseline["mapping of N.sst"] += 3 * n
	// Each store keeps this many spare descriptors open, for use when the process reaches its
	// descriptor limit.
	const reserve = 32
	baseline["descriptor of state"] += 3 * reserve
	for range n {
		round()
	}
	slack := max(2, n) // one leak per restart would add 3*n
	excess := awaitBaseline(t, baseline, slack)
	t.Logf("%d restarts; baseline: %v", 3*n, baseline)
	if excess != "" {
		t.Errorf("after %d restarts, these counts exceed the baseline by more than %d: %s", 3*n, slack, excess)
	}
}

// exerciseCluster uses the cluster with a new client, and requests the status of each running node
// via HTTP.
func exerciseCluster(t *testing.T, c *testcluster.Cluster) {
	t.Helper()
	cl, err := client.New(client.Config{Endpoints: c.Endpoints(), TTL: 10 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	for i := range 3 {
		l, err := cl.Lock(t.Context(), fmt.Sprint("exercise/", i))
		if err == nil {
			err = l.Unlock(t.Context())
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), operationTimeout)
	defer cancel()
	if err := cl.Close(ctx); err != nil {
		t.Fatal(err)
	}
	transport := &http.Transport{DisableKeepAlives: true}
	for i := range 3 {
		if !c.Running(i) {
			continue
		}
		req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.Addresses(i).HTTP+"/status", nil)
		if err != nil {
			t.Fatal(err)
		}
		resp, err := transport.RoundTrip(req)
		if err != nil {
			t.Fatal(err)
		}
		_ = resp.Body.Close()
	}
}

// countResources counts the file descriptors and memory mappings of this process by kind of file,
// and its goroutines by function.
func countResources(t *testing.T) census {
	t.Helper()
	counts := countGoroutines(t)
	fds, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		t.Fatal(err)
	}
	for _, fd := range fds {
		// Readlink fails for the descriptor that ReadDir itself used.
		if target, err := os.Readlink(filepath.Join("/proc/self/fd", fd.Name())); err == nil {
			counts["descriptor of "+fileKind(target)]++
		}
	}
	maps, err := os.ReadFile("/proc/self/maps")
	if err != nil {
		t.Fatal(err)
	}
	const columns = 6
	for line := range strings.Lines(string(maps)) {
		if fields := strings.Fields(line); len(fields) >= columns &&
			strings.HasPrefix(fields[columns-1], os.TempDir()) {
			counts["mapping of "+fileKind(fields[columns-1])]++
		}
	}
	return counts
}

var digits = regexp.MustCompile(`[0-9a-f]*[0-9][0-9a-f]*`)

// fileKind returns the base name of a file with each number replaced by "N".
func fileKind(target string) string {
	if strings.HasPrefix(target, "/") {
		target = filepath.Base(target)
	}
	return digits.ReplaceAllString(target, "N")
}

// awaitBaseline waits until no resource count exceeds its baseline by more than slack. On timeout,
// it returns a description of the counts that still do.
func awaitBaseline(t *testing.T, baseline census, slack int) (excess string) {
	t.Helper()
	ticker := time.NewTicker(100 * time.Millisecond)
	defer ticker.Stop()
	ctx, cancel := context.WithTimeout(t.Context(), operationTimeout)
	defer cancel()
	for {
		excess = ""
		for name, n := range countResources(t) {
			if n > baseline[name]+slack {
				excess += fmt.Sprintf("\n%s: got %d, baseline %d", name, n, baseline[name])
			}
		}
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return excess
		}
		if excess == "" {
			return ""
		}
	}
}
