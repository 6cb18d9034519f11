package acceptance

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/testdisk"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestDiskFsyncStallKeepsSessions freezes the leader's disk for ten seconds, which is twice the
// session TTL. No session may expire.
func TestDiskFsyncStallKeepsSessions(t *testing.T) {
	tier.System(t)
	const ttl = 5 * time.Second
	var disks []*testdisk.Disk
	var dirs []string
	for range 3 {
		d := testdisk.Ext4(t, 700)
		disks, dirs = append(disks, d), append(dirs, d.Dir)
	}
	cluster := testcluster.StartProcesses(t, 3, dirs...)
	c := newClient(t, cluster.Endpoints(), ttl)
	held := holdMany(t, c, 200, ttl)
	stalled := leaderProcess(t, c, cluster)
	stallTimer := time.NewTimer(10 * time.Second)
	defer stallTimer.Stop()
	disks[stalled].Freeze(t)
	duringStall := mustLock(t, c, "during") // granted by a new leader
	<-stallTimer.C
	disks[stalled].Thaw(t)
	checkAllHeld(t, c, held)
	mustUnlock(t, duringStall)
}
