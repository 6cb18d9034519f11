package seeds_test

import (
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestRun runs itself in a child process, in which the seeds from 7 upward fail.
func TestRun(t *testing.T) {
	tier.System(t)
	const childEnv = "LOCKD_TEST_CHILD"
	if os.Getenv(childEnv) != "" {
		seeds.Run(t, seeds.Count(t, 3, 1), func(t *testing.T, seed uint64) {
			if seed >= 7 {
				t.Fatal("planned failure")
			}
		})
		return
	}
	for _, test := range []struct{ env, wantSeeds, wantOutput string }{
		{"", "1 2 3", "--- PASS: TestRun "},
		{"LOCKD_SEED=5 LOCKD_SEEDS=2", "5 6", "--- PASS: TestRun "},
		{"LOCKD_SEED=6 LOCKD_SEEDS=9", "6 7", "replay: LOCKD_SEED=7 "},
		{"LOCKD_SEED=6 LOCKD_SEEDS=9 LOCKD_FAILURES=3", "6 7 8 9", "--- FAIL: TestRun "},
		{"LOCKD_SEEDS=0", "", `invalid LOCKD_SEEDS="0"`},
		{"LOCKD_SEED=x", "", `invalid LOCKD_SEED="x"`},
	} {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestRun$", "-test.v", "-test.cpu=1")
		child.Env = append(strings.Fields(test.env), childEnv+"=1")
		output, err := child.CombinedOutput()
		var started []string
		for _, match := range regexp.MustCompile(`RUN +TestRun/seed=(\d+)`).FindAllSubmatch(output, -1) {
			started = append(started, string(match[1]))
		}
		got := strings.Join(started, " ")
		if got != test.wantSeeds || !strings.Contains(string(output), test.wantOutput) {
			t.Errorf("%q: got seeds %q, want %q and the text %q: %v\n%s",
				test.env, got, test.wantSeeds, test.wantOutput, err, output)
		}
	}
}
