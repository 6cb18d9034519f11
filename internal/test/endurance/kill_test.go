package endurance

import (
	"os"
	"strconv"
	"testing"

	"github.com/lockd/lockd/internal/test/testcluster"
)

func TestMain(m *testing.M) { testcluster.Main(m, configureRecording, configureBusy) }

// numWorkers is the number of concurrent clients in a load.
const numWorkers = 8

// envCount returns the positive integer in an environment variable, or fallback if the variable is
// not set.
func envCount(t *testing.T, variable string, fallback int) int {
	t.Helper()
	text := os.Getenv(variable)
	if text == "" {
		return fallback
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		t.Fatalf("%s = %q, want a positive integer", variable, text)
	}
	return n
}

// TestKillAll repeatedly kills all three nodes simultaneously with SIGKILL, under load. Every
// acknowledged hold and lease must survive, and tokens must keep increasing.
func TestKillAll(t *testing.T) {
	cluster := testcluster.StartProcesses(t, 3)
	l := newGrantLog()
	reader := newClient(t, cluster.Endpoints())
	stop := l.startWorkers(t, cluster.Endpoints(), numWorkers)
	defer stop()
	n := envCount(t, "LOCKD_KILLS", 3)
	for range n {
		<-l.nextRound()
		cluster.Kill(0, 1, 2)
		for i := range 3 {
			cluster.Run(i)
		}
		cluster.WaitReady()
		l.check(t.Context(), t, reader)
	}
	<-l.nextRound() // the workers must resume
	stop()
	l.check(t.Context(), t, reader)
	t.Logf("%d kills of all nodes, %d grants acknowledged", n, l.grants)
}
