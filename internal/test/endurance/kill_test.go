//go:build unix

package endurance

import (
	"testing"

	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestMain(m *testing.M) { testcluster.Main(m, configureRecording, configureBusy) }

// numWorkers is the number of concurrent clients in a load.
const numWorkers = 8

// TestKillAll repeatedly kills all three nodes simultaneously with SIGKILL, under load. Every
// acknowledged hold and lease must survive, and tokens must keep increasing.
func TestKillAll(t *testing.T) {
	tier.System(t)
	cluster := testcluster.StartProcesses(t, 3)
	l := newGrantLog()
	reader := newClient(t, cluster.Endpoints())
	stop := l.startWorkers(t, cluster.Endpoints(), numWorkers)
	defer stop()
	n := seeds.EnvInt(t, "LOCKD_KILLS", 3)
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
