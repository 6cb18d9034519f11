package endurance

import (
	"testing"

	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/testdisk"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestDiskPowerCutOnAllNodes simulates a simultaneous power failure of three real file systems
// under load. Every hold, lease and token that was acknowledged before the failure must survive.
//
// Acknowledgments during the failure are ignored. In a real power failure they would not reach a
// client, and an fsync that is in flight when ext4 shuts down can report success for a discarded
// transaction.
func TestDiskPowerCutOnAllNodes(t *testing.T) {
	tier.Full(t)
	var disks []*testdisk.Disk
	var dirs []string
	for range 3 {
		d := testdisk.Ext4(t, 700)
		disks, dirs = append(disks, d), append(dirs, d.Dir)
	}
	cluster := testcluster.StartProcesses(t, 3, dirs...)
	l := newGrantLog()
	reader := newClient(t, cluster.Endpoints())
	stop := l.startWorkers(t, cluster.Endpoints(), numWorkers)
	defer stop()
	n := seeds.EnvInt(t, "LOCKD_POWER_CUTS", 3)
	for range n {
		<-l.nextRound()
		l.pauseRecording()
		for _, d := range disks {
			d.CutPower(t)
		}
		cluster.Kill(0, 1, 2)
		for i, d := range disks {
			d.Restart(t)
			cluster.Run(i)
		}
		cluster.WaitReady()
		l.check(t.Context(), t, reader)
	}
	<-l.nextRound()
	stop()
	l.check(t.Context(), t, reader)
	t.Logf("%d power cuts of all nodes, %d grants acknowledged", n, l.grants)
}
