package inspectcmd

import (
	"encoding/json"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
)

// sampleLock returns a lock with holders, a lease and a waiter, to cover all of the output.
func sampleLock() client.LockInfo {
	clientInfo := func(name string, pid int) client.Person {
		return client.Person{Identity: name, Host: "worker-7", PID: pid}
	}
	return client.LockInfo{
		Name:    "jobs/nightly",
		Held:    2,
		Waiting: 1,
		Floor:   903_812_345_678_001,
		Newest:  903_812_345_678_002,
		Last: client.Previous{
			How:   client.EndExpired,
			Token: 903_812_345_677_999,
		},
		Index: 4711,
		Age:   1500 * time.Millisecond,
		Holders: []client.Holder{
			{
				Person: clientInfo("worker-7:123", 123), Token: 903_812_345_678_001,
				Session: client.SessionID{1, 2, 3}, Mode: client.ModeExclusive,
				Since: 75 * time.Second, Names: []string{"jobs/nightly"}, Value: []byte("step 3"),
			},
			{
				Person: clientInfo("worker-8:9", 9), Token: 903_812_345_678_002, Mode: client.ModeExclusive,
				Since: 26 * time.Hour, Left: 90 * time.Minute,
				Lease: client.LeaseID{0xab}, Names: []string{"jobs/nightly", "jobs/weekly"}, Value: []byte{0xff, 0},
			},
		},
		Waiters: []client.Waiter{{
			Person: clientInfo("worker-9:77", 77), Session: client.SessionID{4}, Mode: client.ModeShared,
			Since: 12 * time.Second, Left: 48 * time.Second,
			Names: []string{"jobs/nightly"},
		}},
	}
}

func TestPrintLock(t *testing.T) {
	for name, asJSON := range map[string]bool{"show.txt": false, "show.json": true} {
		out, err := captureOutput(asJSON, func(c *cmdContext) error {
			return lockview.PrintLock(&c.Printer, sampleLock())
		})
		if err != nil {
			t.Fatal(err)
		}
		clitest.CheckGolden(t, name, out)
		if asJSON && !json.Valid([]byte(out)) {
			t.Error("output is not valid JSON")
		}
		clitest.CheckWidth(t, out)
	}
}
