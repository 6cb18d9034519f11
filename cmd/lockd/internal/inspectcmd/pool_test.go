//go:build unix

package inspectcmd

import (
	"context"
	"encoding/json"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/lockview"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestPoolCommands(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := startCurrentServer(t)
	clitest.MustLock(t, c, "lock")
	clitest.MustLock(t, c, "r/old")
	for _, step := range []struct {
		line string
		code int
		want string
	}{
		{"pool set p", exit.Usage, `either a list of items or --count`},
		{"pool set p a --count 0", exit.Usage, `either a list of items or --count`},
		{"pool set p --count 0", exit.Usage, `at least one item`},
		{"pool set p a b a", exit.Usage, `duplicate item "a"`},
		{"pool set p --count 100001", exit.Usage, `100001 is not between 1 and 100000`},
		{"pool set p a --settle 0", exit.Usage, `--settle 0: must be at least 10ms`},
		{"pool set lock a", exit.Failure, `in use as a lock`},
		{"pool show p", exit.Failure, `no such pool\n.*lockd pool ls`},
		{"pool delete p", exit.Failure, `no such pool`},
		{"pool ls", 0, `^$`},
		{"pool ls a b", exit.Usage, `unexpected argument "b"`},
		{"pool set p 16", 0, `use --count 16\n.*has 1 item\n`},
		{"pool set p --settle 3s -- a -b", 0, `pool "p" has 2 items`},
		{"pool set q --count 10000", 0, `has 10000 items`},
		{"pool ls", 0, `DELAYED\np +2 +2 +0 +0 +0 +0 +0\nq +10000 +10000 `},
		{"pool ls q -o json --stale", 0, `^\{\s+"pools": \[\s+\{\s+"name": "q",[^{]*$`},
		{"pool show p", 0, `^p: pool with 2 of 2 items free\n0 members.* 3s\n\nITEM.*\na +free +- +-\n-b +free`},
		{"pool show q", 0, `10s\n\n10000 held or free items are not shown.*\n$`},
		{"ls p", 0, `\np +pool +0 .*\(pool, 0 members\)\n`},
		{"why p -o json", 0, `"obstacle": "none"`},
		{"why p --shared -o json", 0, `"obstacle": "other kind"`},
		{"leader p", exit.Failure, `"p" is a pool; .* p/ITEM`},
		{"check-token p 1", exit.Failure, `"p" is a pool; .* p/ITEM`},
		{"pool set r a,b", 0, `"a,b" is the name of one item`},
		{"pool set r \ufeffa b", 0, `has 2 items\n.*1 lock is still held, but not in the pool, such as \["r/old"\]`},
		{"pool show r", 0, `\na +free(?s:.*)r/old`},
		{"pool delete r", 0, `r/old`},
		{"pool delete p", 0, `deleted pool "p"`},
		{"pool ls p", 0, `^$`},
	} {
		checkOutput(t, endpoint, step.line, step.code, step.want)
	}
	var pool apitypes.Pool
	stdout, _, _ := runAgainst(t, endpoint, "pool", "show", "q", "-o", "json")
	if err := json.Unmarshal([]byte(stdout), &pool); err != nil || len(pool.Items) != 10000 {
		t.Errorf("got %d items in JSON, %v; want 10000", len(pool.Items), err)
	}
}

// startWatch returns a running "lockd watch" whose events are in its log.
func startWatch(t *testing.T, endpoint, name string) *clitest.Process {
	t.Helper()
	watch := clitest.NewProcess(t, endpoint, "watch", name, "--current")
	watch.Stdout = &watch.ErrBuf
	return watch.Start()
}

// joinPool runs a member until the returned function is called.
func joinPool(t *testing.T, c *client.Client, pool string) (leave func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan error, 1)
	go func() {
		done <- c.RunShards(ctx, pool, func(ctx context.Context, _ *client.Lock) error {
			<-ctx.Done()
			return nil
		}, client.Value([]byte("host:80")))
	}()
	return func() {
		cancel()
		if err := <-done; err != nil {
			t.Error(err)
		}
	}
}

func TestEveryViewReportsMembersAndShards(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := startCurrentServer(t)
	checkOutput(t, endpoint, "pool set jobs/p a b/c --settle 10ms", 0, "")
	leave := joinPool(t, c, "jobs/p")
	clitest.WaitFor(t, "the shards", func() bool {
		info, err := c.Pool(t.Context(), "jobs/p")
		return err == nil && info.Free == 0
	})
	watch := startWatch(t, endpoint, "jobs/p")
	watch.WaitForLog(`jobs/p  has the member (the-test)`)
	waited := make(chan error, 1)
	go func() {
		_, err := c.AcquireLease(t.Context(), "jobs/p", time.Hour, client.AnyItem())
		waited <- err
	}()
	watch.WaitForLog(`(is waiting)`)
	const status, member = `pool with 0 of 2 items free`, `\nthe-test +2 +\S+ +connected +host:80\n`
	misleading := regexp.MustCompile(`leader|election|shared|hung|lockd break|plain lock`)
	for line, want := range map[string]string{
		"pool show jobs/p": status + `\n1 member, 1 waiting(?s:.*)` + member + `(?s:.*)\nb/c +held +\d+ +the-test\n`,
		"show jobs/p":      status + `(?s:.*)` + member + `(?s:.*)\nmember the-test \(token(?s:.*)\nwaiter the-test`,
		"why jobs/p":       `^"jobs/p" is a ` + status + `; 1 in the queue(?s:.*)lockd pool show jobs/p\n`,
		"ls":               `\njobs/p +pool +1 +1 .*\(pool, 1 member\)\njobs/p/a +lock +1 `,
		"top":              `\njobs/p .*` + status,
		"show jobs/p/b/c":  `\n  shard +"b/c" of the pool "jobs/p", held\n`,
		"why jobs/p/a":     `runs this shard as a member`,
	} {
		if out := checkOutput(t, endpoint, line, 0, want); misleading.MatchString(out) {
			t.Errorf("%s: got misleading output:\n%s", line, out)
		}
	}
	clitest.NewProcess(t, endpoint, "elect", "jobs/p/x", "--", "sleep", "60").Start()
	clitest.WaitFor(t, "the leader", func() bool {
		_, holders := clitest.LockCounts(t, c, "jobs/p/x")
		return holders == 1
	})
	checkOutput(t, endpoint, "show jobs/p/x", 0, `\n  election +leader\n`)

	leave()
	if err := <-waited; err != nil {
		t.Fatal(err)
	}
	watch.WaitForLog(`member left \(released\): (the-test)`)
	watch.WaitForLog(`(got an item) after`)
	defer joinPool(t, c, "jobs/p")()
	watch.WaitForLog(`member joined: (the-test)`)
}

func TestWhyExplainsShardsThatDoNotRun(t *testing.T) {
	running := client.Holder{
		Token: 7, Mode: client.ModeExclusive, Since: time.Hour, Origin: client.Origin{Candidate: true},
		Liveness: client.Liveness{State: client.LivenessConnected},
	}
	silent, ended := running, client.Holder{Token: 7, Ended: client.EndReleased, Left: time.Second}
	silent.Liveness.State = client.LivenessUnresponsive
	for _, test := range []struct {
		holder   client.Holder
		obstacle client.Obstacle
		state    client.ItemState
		want     string
	}{
		{running, client.ObstacleHeld, client.ItemMoving, `asked to stop this shard. No action is needed`},
		{running, client.ObstacleHeld, client.ItemOverdue, `may be hung.* lockd break p/a --token 7 `},
		{silent, client.ObstacleHeld, client.ItemOverdue, `keepalives are overdue`},
		{ended, client.ObstacleDelay, 0, `^"p/a" is a shard that restarts in 1s .*restarts in 1s .*lockd history p/a`},
	} {
		e := client.Explanation{
			Obstacle: test.obstacle, Left: test.holder.Left,
			Lock: client.LockInfo{Name: "p/a", Held: 1, Holders: []client.Holder{test.holder}},
		}
		shard := noShard
		if test.state != 0 {
			shard = lockview.Shard{Pool: "p", Name: "a", State: test.state}
		}
		out := mustCapture(t, false, func(c *cmdContext) error { return c.printExplanation(e, jobRow{}, shard) })
		if !regexp.MustCompile(test.want).MatchString(strings.Join(strings.Fields(out), " ")) {
			t.Errorf("want %s in:\n%s", test.want, out)
		}
		clitest.CheckWidth(t, out)
	}
}

func TestLargePoolListsOnlyItemsThatNeedAttention(t *testing.T) {
	info := client.PoolInfo{Name: "p\x1b", Size: 10000}
	for i := range 10000 {
		info.Items = append(info.Items, client.Item{Name: strconv.Itoa(i), State: client.ItemHeld})
	}
	members := []client.Holder{{Identity: "a\x1b", Value: []byte("\x1b")}}
	check := func(want string) {
		t.Helper()
		out := mustCapture(t, false, func(c *cmdContext) error { return lockview.PrintPool(&c.Printer, info, members) })
		if !regexp.MustCompile(want).MatchString(out) || strings.Contains(out, "\x1b") {
			t.Errorf("want %s and no control character in:\n%s", want, out)
		}
	}
	info.Items[5].State, info.Items[9999].State = client.ItemMoving, client.ItemOverdue
	check(`HOLDER\n9999 +overdue.*\n5 +moving.*\n\n9998 held or free items are not shown`)
	for i := range 200 {
		info.Items[i].State = client.ItemDelayed
	}
	check(`HOLDER\n9999 +overdue.*\n(\d+ +delayed.*\n){99}\n9900 more items are not shown`)
}
