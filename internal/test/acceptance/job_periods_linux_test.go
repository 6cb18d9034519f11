package acceptance

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// periodScript is one attempt of the job. It takes its fate from the list in PLAN. Its file lock
// lasts until its last process has exited, which reveals an overlap.
const periodScript = `
exec 9>>guard
flock -n 9 || echo overlap >>attempts
fate=$(echo "$PLAN" | cut -d, -f$(($(wc -l <attempts) + 1)))
echo "${fate:-surplus}" >>attempts
sleep 0.1
case $fate in
fail) exit 3 ;;
hang) trap '' TERM; sleep 600 ;;
kill) kill -9 "$HOST_PID"; sleep 600 ;;
esac`

// TestPitfallJobSucceedsOncePerPeriod runs one crontab line on three hosts. In each period, up to
// two attempts fail, hang or are killed, and sometimes the cluster's leader is killed too.
func TestPitfallJobSucceedsOncePerPeriod(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const name = "jobs/nightly"
	cluster, dir := testcluster.StartProcesses(t, 3), t.TempDir()
	c := newClient(t, cluster.Endpoints(), time.Minute)
	line := fmt.Sprintf(`HOST_PID=$$ exec "$0" lock %s --at-least 1h --retry-failed --wait 2m --at-most 3s `+
		`--expect-every 2h -E 0 --ttl 6s --stop-time 200ms -c "$1"`, name)
	binary, attempts := testcluster.Binary(t), filepath.Join(dir, "attempts")
	r, totals := rand.New(rand.NewPCG(seeds.First(t), 0)), map[string]int{}
	var lastToken uint64
	for period := range seeds.EnvInt(t, "LOCKD_PERIODS", 4) {
		var plan []string
		for range r.IntN(3) {
			plan = append(plan, oneOf(r, "fail", "hang", "kill"))
		}
		plan = append(plan, "succeed")
		if err := os.WriteFile(attempts, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		var hosts sync.WaitGroup
		var outputs [3][]byte
		var codes [3]int
		for i := range outputs {
			cmd := exec.CommandContext(t.Context(), "sh", "-c", line, binary, periodScript)
			cmd.Dir, cmd.Env = dir, []string{
				"PATH=" + os.Getenv("PATH"), "PLAN=" + strings.Join(plan, ",") + ",",
				"LOCKD_ENDPOINTS=" + strings.Join(cluster.Endpoints(), ","), "LOCKD_TIMEOUT=1m",
			}
			skew := randomDuration(r, 300*time.Millisecond)
			hosts.Go(func() {
				pause(t.Context(), skew)
				outputs[i], _ = cmd.CombinedOutput()
				codes[i] = cmd.ProcessState.ExitCode()
			})
		}
		if r.IntN(4) == 0 {
			leader := leaderProcess(t, c, cluster)
			pause(t.Context(), randomDuration(r, 500*time.Millisecond))
			cluster.Kill(leader)
			cluster.Run(leader)
			cluster.WaitReady()
			totals["leader killed"]++
		}
		hosts.Wait()

		var wantCodes [3]int
		var want []client.Outcome
		for i, fate := range plan {
			totals[fate]++
			wantCodes[i], want = fates[fate].code, append(want, fates[fate].outcome)
		}
		slices.Sort(codes[:])
		slices.Sort(wantCodes[:])
		ran, err := os.ReadFile(attempts)
		if err != nil || !slices.Equal(strings.Fields(string(ran)), plan) || codes != wantCodes {
			t.Fatalf("period %d: got attempts %q (%v) and exit codes %v, want %v and %v; output: %q",
				period, ran, err, codes, plan, wantCodes, outputs)
		}
		lastToken = endPeriod(t, c, name, lastToken, want)
	}
	t.Log(totals)
}

var fates = map[string]struct {
	code    int
	outcome client.Outcome
}{
	"succeed": {0, client.OutcomeSucceeded}, "fail": {3, client.OutcomeFailed},
	"hang": {76, client.OutcomeInterrupted}, "kill": {-1, client.OutcomeInterrupted},
}

// endPeriod checks the recorded outcomes of the runs after a token, and returns the last token. It
// ends the period by forgetting the job, so that no result depends on the speed of the machine.
func endPeriod(t *testing.T, c *client.Client, name string, after uint64, want []client.Outcome) uint64 {
	t.Helper()
	table, err := c.Jobs(t.Context(), name)
	if err != nil || len(table.Jobs) != 1 || table.Jobs[0].Status != client.JobSucceeded {
		t.Fatalf("Jobs = %+v, %v; want one success", table, err)
	}
	token := table.Jobs[0].Last.Token
	if err := c.ForgetJob(t.Context(), name); err != nil {
		t.Fatal(err)
	}
	history, err := c.QueryHistory(t.Context(), client.HistoryQuery{Name: name, Limit: 10})
	slices.SortFunc(history.Holds, func(a, b client.HoldRecord) int { return cmp.Compare(a.Token, b.Token) })
	var got []client.Outcome
	for _, h := range history.Holds {
		if h.Token > after {
			got = append(got, h.Result.Outcome)
		}
	}
	if err != nil || !slices.Equal(got, want) {
		t.Fatalf("got the recorded outcomes %v (%v), want %v", got, err, want)
	}
	return token
}
