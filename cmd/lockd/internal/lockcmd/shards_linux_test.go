package lockcmd

import (
	"context"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/pipetest"
	"github.com/lockd/lockd/internal/test/tier"
)

// stubbornShard is a script that starts a daemon, and prints its own item, the PID of its guardian
// and that of the daemon. Both processes ignore SIGTERM.
const stubbornShard = `exec >/dev/null 2>&1; trap '' TERM
	(setsid sleep 100 & echo $LOCKD_ITEM $PPID $! >&3); exec sleep 100`

// A shardProcess is a line that stubbornShard has printed.
type shardProcess struct{ guardian, daemon int }

// readShards reads the lines of n shards that run stubbornShard, and returns them by item.
func readShards(t *testing.T, lines <-chan string, n int) map[string]shardProcess {
	t.Helper()
	shards := map[string]shardProcess{}
	for range n {
		var item string
		var p shardProcess
		if _, err := fmt.Sscan(pipetest.ReadLine(t, lines), &item, &p.guardian, &p.daemon); err != nil {
			t.Fatal(err)
		}
		shards[item] = p
	}
	if len(shards) != n {
		t.Fatalf("got the shards %v, want %d distinct ones", shards, n)
	}
	return shards
}

func isAlive(pid int) bool {
	status, _ := os.ReadFile("/proc/" + strconv.Itoa(pid) + "/status")
	return regexp.MustCompile(`(?m)^State:\s[^ZX]`).Match(status)
}

// setShards creates the pool "p" with n items, which move without delay.
func setShards(t *testing.T, c *client.Client, n int) {
	t.Helper()
	setPool(t, c, "p", client.PoolConfig{Count: n, Settle: 10 * time.Millisecond})
}

// joinPool makes c a member of the pool "p" until the test ends. The channel receives the result of
// describe for each shard, as soon as that is granted.
func joinPool(t *testing.T, c *client.Client, describe func(*client.Lock) string) <-chan string {
	t.Helper()
	grants := make(chan string, 100)
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := c.RunShards(t.Context(), "p", func(ctx context.Context, l *client.Lock) error {
			grants <- describe(l)
			<-ctx.Done()
			return nil
		}); err != nil {
			t.Error(err)
		}
	})
	t.Cleanup(wg.Wait)
	return grants
}

// TestShardIsReleasedAfterItsProcesses moves one of two shards. Its command exits at once, and its
// daemon only when the gate opens.
func TestShardIsReleasedAfterItsProcesses(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	setShards(t, c, 2)
	p, lines, gate := startWrapper(t, endpoint, "shards", "p", "--ttl", "10m", "--stop-time", "5m",
		"-c", `(setsid sh -c "$WORKER" &); exec sleep 100`)
	pipetest.ReadLine(t, lines)
	pipetest.ReadLine(t, lines)
	grants := joinPool(t, c, func(l *client.Lock) string { return l.PreviousResult().Outcome.String() })
	clitest.ExpectLine(t, lines, "TERM")
	if info, err := c.Pool(t.Context(), "p"); err != nil || info.Moving != 1 || len(grants) > 0 {
		t.Fatalf("Pool() = %+v, %v; want a shard that is still moving; stderr: %s", info, err, p.ErrBuf.String())
	}
	clitest.OpenGate(t, gate)
	clitest.ExpectLine(t, lines, "finished")
	clitest.ExpectLine(t, grants, "interrupted")

	p.Signal(syscall.SIGTERM)
	clitest.ExpectLine(t, lines, "TERM") // the other daemon has received no signal before
	clitest.OpenGate(t, gate)
	clitest.ExpectLine(t, lines, "finished")
	expectExit(t, p, 0, "the shard is moving; stopping the command")
	clitest.ExpectLine(t, grants, "interrupted")
}

func TestShardsAreDeadBeforeNextOwnerStarts(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for name, fail := range map[string]func(*clitest.Process, *clitest.Proxy){
		"partition": func(_ *clitest.Process, proxy *clitest.Proxy) { proxy.Partition() },
		"killed":    func(p *clitest.Process, _ *clitest.Proxy) { p.Signal(syscall.SIGKILL) },
		"suspended": func(p *clitest.Process, _ *clitest.Proxy) { p.Signal(syscall.SIGSTOP) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			proxy, endpoint := clitest.StartProxiedServer(t)
			c := clitest.NewClient(t, endpoint)
			setShards(t, c, 3)
			p, lines, _ := startWrapper(t, proxy.Addr().String(), "shards", "p", "--ttl", clitest.ShortTTL,
				"-c", stubbornShard)
			shards := readShards(t, lines, 3)
			fail(p, proxy)
			ctx, cancel := context.WithTimeout(t.Context(), clitest.Timeout)
			defer cancel()
			for item, shard := range shards {
				l, err := c.Lock(ctx, "p/"+item)
				if err != nil || isAlive(shard.daemon) {
					t.Fatalf("shard %s: Lock() = %v, or the daemon is alive; stderr: %s", item, err, p.ErrBuf.String())
				}
				if err := l.Unlock(ctx); err != nil {
					t.Fatal(err)
				}
			}
			pipetest.WaitClosed(t, lines)
			if name == "partition" {
				proxy.Heal()
				p.WaitForLog(`(?s)(starting with token.*){6}`)
			}
		})
	}
}

// TestEndOfShardLeavesOthersRunning ends one shard in each way, and waits until it has restarted.
func TestEndOfShardLeavesOthersRunning(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	setShards(t, c, 3)
	p, lines, _ := startWrapper(t, endpoint, "shards", "p", "--stop-time", "50ms", "-c", stubbornShard)
	shards := readShards(t, lines, 3)
	for name, end := range map[string]func(){
		"guardian killed": func() { _ = syscall.Kill(shards["1"].guardian, syscall.SIGKILL) },
		"break":           func() { clitest.BreakHolder(t, c, "p/1", client.BreakOptions{}) },
	} {
		end()
		restarted, ok := readShards(t, lines, 1)["1"]
		for item, shard := range shards {
			if !ok || isAlive(shard.daemon) != (item != "1") {
				t.Fatalf("%s: want only shard 1 to restart; daemon of shard %s is alive: %t; stderr: %s",
					name, item, isAlive(shard.daemon), p.ErrBuf.String())
			}
		}
		shards["1"] = restarted
	}
	if err := c.DeletePool(t.Context(), "p"); err != nil {
		t.Fatal(err)
	}
	expectExit(t, p, exit.Failure, "no such pool")
	pipetest.WaitClosed(t, lines)
}

// TestShardRestartsAfterItsDaemon lets each run print the result of the previous one, and whether
// the daemon of that run still exists. The cluster selects the next owner by that outcome.
func TestShardRestartsAfterItsDaemon(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	setShards(t, c, 1)
	p := clitest.NewProcess(t, endpoint, "shards", "p", "--value", "v", "-c",
		`if [ -s daemon ] && kill -0 $(cat daemon) 2>/dev/null; then echo alive; fi
		setsid sleep 100 >/dev/null 2>&1 & echo $! >daemon
		echo $LOCKD_LOCK $LOCKD_ITEM $LOCKD_POOL_COUNT $LOCKD_PREVIOUS_OUTCOME $LOCKD_PREVIOUS_EXIT_CODE
		case $LOCKD_PREVIOUS_EXIT_CODE in 0) exit 3;; 3) kill -KILL $$;; 137) echo last >&2; wait;; esac`)
	p.Dir = t.TempDir()
	p.Start().WaitForLog(`(?m)^last$`)
	if info, err := c.Get(t.Context(), "p/0"); err != nil || string(info.Holders[0].Value) != "v" {
		t.Errorf("Get() = %+v, %v; want the value v", info, err)
	}
	p.Signal(syscall.SIGHUP)
	expectExit(t, p, 0, `shard "p/0": the command exited with 3`)
	// The first run counts as interrupted, because lockd has stopped its daemon.
	const want = "p/0 0 1 unknown\np/0 0 1 interrupted 0\np/0 0 1 failed 3\np/0 0 1 failed 137\n"
	if got := p.OutBuf.String(); got != want {
		t.Errorf("got output %q, want %q", got, want)
	}
}

func TestMemberStopsManyShards(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	const count = 200
	endpoint, c := clitest.StartServerAndClient(t)
	setShards(t, c, count)
	p, lines, _ := startWrapper(t, endpoint, "shards", "p", "--ttl", "10m", "--stop-time", "50ms", "-c", stubbornShard)
	shards := readShards(t, lines, count)
	p.Signal(syscall.SIGTERM)
	expectExit(t, p, 0, "did not exit within 50ms and were killed")
	for item, shard := range shards {
		if isAlive(shard.daemon) {
			t.Errorf("the daemon of shard %s is alive", item)
		}
	}
	if info, err := c.Pool(t.Context(), "p"); err != nil || info.Members != 0 || info.Free != count {
		t.Errorf("Pool() = %+v, %v; want no members and only free items", info.PoolStatus, err)
	}
}

func TestShardsLeaveTerminalToLockd(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	setShards(t, c, 2)
	_, master, screen := clitest.StartOnTerminal(t, endpoint, `set -m
		"$0" -q shards p -- sh -c 'trap "echo TERM; exit" TERM; read line || echo no input
			while :; do sleep 0.05; done'; echo "code $?"`)
	clitest.WaitForLine(t, screen, "no input")
	clitest.WaitForLine(t, screen, "no input")
	fmt.Fprint(master, "\x03")
	clitest.WaitForLine(t, screen, "TERM")
	clitest.WaitForLine(t, screen, "TERM")
	clitest.WaitForLine(t, screen, "code 0")
}

func TestShardsAsService(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	setShards(t, c, 2)
	p := clitest.NewProcess(t, endpoint, "shards", "p", "--service", "-c",
		clitest.OpenPipe+`trap 'echo "reloaded$NOTIFY_SOCKET" >&3' HUP; `+clitest.LoopForever)
	expectStatus, lines := listenForStatus(t, p), p.WithPipe()
	p.Start()
	expectStatus("READY=1")
	expectStatus(`STATUS=shards running in pool "p": 2`)
	clitest.ExpectLine(t, lines, "ready")
	clitest.ExpectLine(t, lines, "ready")
	p.Signal(syscall.SIGHUP)
	clitest.ExpectLine(t, lines, "reloaded")
	clitest.ExpectLine(t, lines, "reloaded")
	p.Signal(syscall.SIGTERM)
	expectExit(t, p, 0, "stopping the command")

	p = clitest.NewProcess(t, clitest.ClosedAddress(t), "--timeout", "50ms", "shards", "p", "--service", "--", "true")
	p.Start().WaitForLog("waiting for the cluster: ")
	p.Signal(syscall.SIGTERM)
	expectExit(t, p, 0, "waiting for the cluster")
}

func TestShardsErrors(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint := clitest.StartServer(t)
	for _, test := range []struct {
		args    string
		code    int
		message string
	}{
		{"shards", exit.Usage, "missing POOL"},
		{"shards p", exit.Usage, "missing COMMAND"},
		{"shards p true", exit.Usage, "put the command after --\n"},
		{"shards p -- no-such-program", exit.NotFound, "command not found"},
		{"shards p -- true", exit.Failure, "no such pool"},
	} {
		expectExit(t, clitest.NewProcess(t, endpoint, strings.Fields(test.args)...).Start(), test.code, test.message)
	}
}
