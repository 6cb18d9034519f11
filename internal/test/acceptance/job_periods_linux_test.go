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

// periodLine is the crontab line of a job. The limits only shorten the failed attempts.
const periodLine = `HOST_PID=$$ exec "$0" lock "$1" --every "$2" --at-most 3s --ttl 6s --stop-time 200ms -c "$3"`

// TestPitfallJobSucceedsOncePerPeriod runs one crontab line on three hosts. In each period, up to
// two attempts fail, hang or are killed, and sometimes the cluster's leader is killed too. Several
// jobs run at once, because most of their time passes in retry delays.
func TestPitfallJobSucceedsOncePerPeriod(t *testing.T) {
	tier.System(t)
	t.Parallel()
	const jobsAtOnce = 4
	cluster := testcluster.StartProcesses(t, 3)
	c := newClient(t, cluster.Endpoints(), time.Minute)
	r, totals := rand.New(rand.NewPCG(seeds.First(t), 0)), map[string]int{}
	for first := 0; first < seeds.EnvInt(t, "LOCKD_PERIODS", jobsAtOnce); first += jobsAtOnce {
		var periods []*jobPeriod
		for i := range jobsAtOnce {
			periods = append(periods, startPeriod(t, r, fmt.Sprintf("jobs/%d/report", first+i), cluster.Endpoints()))
		}
		if r.IntN(3) > 0 {
			leader := leaderProcess(t, c, cluster)
			pause(t.Context(), randomDuration(r, 500*time.Millisecond))
			cluster.Kill(leader)
			cluster.Run(leader)
			cluster.WaitReady()
			totals["leader killed"]++
		}
		for _, p := range periods {
			p.check(t, c)
			for _, fate := range p.plan {
				totals[fate]++
			}
		}
	}
	t.Log(totals)
}

// jobPeriod is one period of a job on three hosts.
type jobPeriod struct {
	name, attemptsFile string
	plan               []string // The fate of each attempt.
	hosts              sync.WaitGroup
	outputs            [3][]byte
	codes              [3]int
}

// startPeriod starts the hosts of a job whose period begins now and lasts a minute.
func startPeriod(t *testing.T, r *rand.Rand, name string, endpoints []string) *jobPeriod {
	t.Helper()
	binary, dir := testcluster.Binary(t), t.TempDir()
	p := &jobPeriod{name: name, attemptsFile: filepath.Join(dir, "attempts")}
	for range r.IntN(3) {
		p.plan = append(p.plan, oneOf(r, "fail", "hang", "kill"))
	}
	p.plan = append(p.plan, "succeed")
	if err := os.WriteFile(p.attemptsFile, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	schedule := fmt.Sprint(time.Now().Second(), " * * * * *")
	for i := range p.outputs {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", periodLine, binary, name, schedule, periodScript)
		cmd.Dir, cmd.Env = dir, []string{
			"PATH=" + os.Getenv("PATH"), "PLAN=" + strings.Join(p.plan, ",") + ",",
			"LOCKD_ENDPOINTS=" + strings.Join(endpoints, ","), "LOCKD_TIMEOUT=1m",
		}
		skew := randomDuration(r, 300*time.Millisecond)
		p.hosts.Go(func() {
			pause(t.Context(), skew)
			p.outputs[i], _ = cmd.CombinedOutput()
			p.codes[i] = cmd.ProcessState.ExitCode()
		})
	}
	return p
}

// check waits for the hosts, and compares their attempts and exit codes with the plan.
func (p *jobPeriod) check(t *testing.T, c *client.Client) {
	t.Helper()
	p.hosts.Wait()
	var wantCodes [3]int
	var want []client.Outcome
	for i, fate := range p.plan {
		wantCodes[i], want = fates[fate].code, append(want, fates[fate].outcome)
	}
	slices.Sort(p.codes[:])
	slices.Sort(wantCodes[:])
	ran, err := os.ReadFile(p.attemptsFile)
	if err != nil || !slices.Equal(strings.Fields(string(ran)), p.plan) || p.codes != wantCodes {
		t.Fatalf("%s: got attempts %q (%v) and exit codes %v, want %v and %v; output: %q",
			p.name, ran, err, p.codes, p.plan, wantCodes, p.outputs)
	}
	checkOutcomes(t, c, p.name, want)
}

var fates = map[string]struct {
	code    int
	outcome client.Outcome
}{
	"succeed": {0, client.OutcomeSucceeded}, "fail": {3, client.OutcomeFailed},
	"hang": {76, client.OutcomeInterrupted}, "kill": {-1, client.OutcomeInterrupted},
}

// checkOutcomes checks the recorded outcomes of a job's runs, of which the last has succeeded.
func checkOutcomes(t *testing.T, c *client.Client, name string, want []client.Outcome) {
	t.Helper()
	table, err := c.Jobs(t.Context(), name)
	if err != nil || len(table.Jobs) != 1 || table.Jobs[0].Status != client.JobSucceeded {
		t.Fatalf("Jobs = %+v, %v; want one success", table, err)
	}
	history, err := c.QueryHistory(t.Context(), client.HistoryQuery{Name: name, Limit: 10})
	slices.SortFunc(history.Holds, func(a, b client.HoldRecord) int { return cmp.Compare(a.Token, b.Token) })
	var got []client.Outcome
	for _, h := range history.Holds {
		got = append(got, h.Result.Outcome)
	}
	if err != nil || !slices.Equal(got, want) {
		t.Fatalf("%s has the recorded outcomes %v (%v), want %v", name, got, err, want)
	}
}
