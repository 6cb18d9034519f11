//go:build unix

package lockcmd

import (
	"encoding/json"
	"os"
	"strings"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
)

func setPool(t *testing.T, c *client.Client, name string, config client.PoolConfig) {
	t.Helper()
	if err := c.SetPool(t.Context(), name, config); err != nil {
		t.Fatal(err)
	}
}

func TestAnyWaitsForFreeItem(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	setPool(t, c, "gpus", client.PoolConfig{Items: []string{"a", "b $c"}})
	clitest.MustLock(t, c, "gpus/a")
	held := clitest.MustLock(t, c, "gpus/b $c")
	p := clitest.NewProcess(t, endpoint, "-v", "lock", "--any", "gpus", "-c", `echo "$LOCKD_LOCK|$LOCKD_ITEM"`).Start()
	p.WaitForLog("waiting: the pool has no free item, next in the queue")
	explanation, err := c.Explain(t.Context(), "gpus")
	if got, want := formatWaitReason(explanation), noFreeItem+"; 1 ahead in the queue"; err != nil || got != want {
		t.Errorf("got the wait reason %q, %v; want %q", got, err, want)
	}
	if err := held.Unlock(t.Context()); err != nil {
		t.Fatal(err)
	}
	expectExit(t, p, 0, `acquired "gpus/b $c"`)
	if got, want := p.OutBuf.String(), "gpus/b $c|b $c\n"; got != want {
		t.Errorf("got output %q, want %q", got, want)
	}
}

func TestItemVariablesDescribeInnermostItem(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	setPool(t, c, "counted", client.PoolConfig{Count: 1})
	setPool(t, c, "listed", client.PoolConfig{Items: []string{"x"}})
	p := clitest.NewProcess(t, endpoint, "lock", "--any", "counted", "--", "sh", "-ec",
		`export `+clitest.EnvRunMain+`=1; sh -c "$1"; "$0" check-token "$LOCKD_LOCK" "$LOCKD_TOKEN" >/dev/null
		"$0" lock --any listed -c "$1"; "$0" lock plain -c "$1"`,
		os.Args[0], `echo $LOCKD_LOCK ${LOCKD_ITEM-unset} ${LOCKD_POOL_COUNT-unset}`).Start()
	expectExit(t, p, 0, "")
	if got, want := p.OutBuf.String(), "counted/0 0 1\nlisted/x x unset\nplain 0 1\n"; got != want {
		t.Errorf("got output %q, want %q", got, want)
	}
}

func TestLeaseOfAnyItem(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	setPool(t, c, "p", client.PoolConfig{Count: 1})
	stdout, stderr, _ := clitest.Run(t, endpoint, "lease", "acquire", "--any", "p", "-o", "json")
	var v leaseView
	if err := json.Unmarshal([]byte(stdout), &v); err != nil || v.Name != "p/0" || v.Item != "0" || v.PoolCount != 1 {
		t.Fatalf("got output %s (%v), stderr: %s; want the item 0 of 1", stdout, err, stderr)
	}
	expectExit(t, clitest.NewProcess(t, endpoint, "lease", "release", v.Reference).Start(), 0, "released")
	expectExit(t, clitest.NewProcess(t, endpoint, "lease", "acquire", "--any", "p").Start(), 0, `leased "p/0"`)
}

func TestPoolErrors(t *testing.T) {
	tier.System(t)
	t.Parallel()
	endpoint, c := clitest.StartServerAndClient(t)
	setPool(t, c, "p", client.PoolConfig{Count: 1})
	clitest.MustLock(t, c, "p/0")
	for _, test := range []struct {
		args    string
		code    int
		message string
	}{
		{"lock p -- true", exit.Failure, `"p" is a pool, not a lock`},
		{"lease acquire p", exit.Failure, "add --any"},
		{"elect p -- true", exit.Failure, "use lockd shards"},
		{"lock --any unknown -- true", exit.Failure, "no such pool"},
		{"lease acquire --any unknown", exit.Failure, "no such pool"},
		{"lock --any p --try -- true", exit.NotAcquired, `"p" not acquired: the pool has no free item`},
		{"lease acquire --any p --wait 10ms", exit.NotAcquired, "timed out after 10ms, the pool has no free item"},
		{"lease acquire --any p --slots 2", exit.Usage, "--any and --slots are mutually exclusive"},
		{"lock --any p true", exit.Usage, "--any takes one pool"},
	} {
		expectExit(t, clitest.NewProcess(t, endpoint, strings.Fields(test.args)...).Start(), test.code, test.message)
	}
}
