package endurance

import (
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/faultfs"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/testdisk"
	"github.com/lockd/lockd/internal/test/tier"
)

const (
	logFiles   = "data/log/*.wal"
	stateFiles = "data/state/*/*.mem" // Badger's memtable log
)

// TestDiskIOErrorStopsNode injects write errors and single fsync errors into the leader's disk.
// After such an error the contents of the disk are unknown, so the node must exit immediately
// without retrying, while the other nodes keep serving. After a restart, no acknowledged grant may
// be missing.
func TestDiskIOErrorStopsNode(t *testing.T) {
	tier.Full(t)
	testdisk.RequireRoot(t)
	for name, fault := range map[string]faultfs.Fault{
		"log fsync":             {Call: faultfs.Sync, File: logFiles, Error: syscall.EIO},
		"log fsync with ENOSPC": {Call: faultfs.Sync, File: logFiles, Error: syscall.ENOSPC},
		"log write":             {Call: faultfs.Write, File: logFiles, Error: syscall.EIO},
		"torn log write":        {Call: faultfs.Write, File: logFiles, Error: syscall.EIO, Torn: 100},
		"state fsync":           {Call: faultfs.Sync, File: stateFiles, Error: syscall.EIO},
		"state write":           {Call: faultfs.Write, File: stateFiles, Error: syscall.EIO},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			var disks []*faultfs.FS
			var hosts []testcluster.Placement
			for range 3 {
				f := faultfs.Mount(t, t.TempDir())
				disks, hosts = append(disks, f), append(hosts, testcluster.Placement{Dir: f.Dir})
			}
			cluster, checkAgreement := startRecordingCluster(t, hosts...)
			l := newGrantLog()
			reader := newClient(t, cluster.Endpoints())
			stop := l.startWorkers(t, cluster.Endpoints(), numWorkers)
			defer stop()
			<-l.nextRound()
			victim := cluster.AwaitLeader()
			// Fail only one fsync, so that a retry would succeed. Writes keep failing, because the
			// kernel retries the failed part of a write.
			if fault.Call == faultfs.Sync {
				fault.Times = 1
			}
			injected := disks[victim].Inject(fault)
			// This second fault has no real effect. Its hit count is the number of later fsync
			// calls.
			laterSyncs := disks[victim].Inject(
				faultfs.Fault{Call: faultfs.Sync, File: fault.File, Delay: time.Nanosecond},
			)
			<-injected.Hit()
			awaitDiskErrorExit(t, cluster, victim)
			if n := disks[victim].Hits(laterSyncs); fault.Call == faultfs.Sync && fault.File == logFiles && n > 0 {
				t.Errorf("got %d log fsyncs after the failed one, want 0", n)
			}
			disks[victim].Heal()
			<-l.nextRound() // served by the other nodes
			cluster.Run(victim)
			cluster.WaitReady()
			<-l.nextRound()
			stop()
			if !awaitCatchUp(t, cluster, victim) {
				t.Errorf("the node exited unexpectedly:\n%s", cluster.Log(victim))
			}
			l.check(t.Context(), t, reader)
			checkAgreement()
		})
	}
}

// awaitDiskErrorExit waits for node i to exit, and checks that it reports the disk error instead of
// crashing.
func awaitDiskErrorExit(t *testing.T, c *testcluster.Processes, i int) {
	t.Helper()
	timer := time.NewTimer(time.Minute)
	defer timer.Stop()
	select {
	case <-c.Exited(i):
	case <-timer.C:
		c.Signal(i, syscall.SIGQUIT) // dump the goroutine stacks
		<-c.Exited(i)
		t.Fatalf("timed out waiting for the node to exit:\n%s", c.Log(i))
	}
	if err := c.Stop(i); err == nil {
		t.Error("the node exited with status 0 after a disk failure, want an error")
	}
	log := c.Log(i)
	if !strings.Contains(log, "input/output error") && !strings.Contains(log, "no space left") {
		t.Errorf("the node's log does not mention the disk error:\n%s", log)
	}
	if strings.Contains(log, "panic") || strings.Contains(log, "SIGBUS") {
		t.Errorf("the node crashed, want an error exit:\n%s", log)
	}
	t.Logf("last log line: %s", lastLine(log))
}

// TestDiskTransientFsyncErrorStopsNode runs a node on a device that fails one fsync, discards the
// data and reports success for the next fsync. A node that retried would lose acknowledged writes,
// so it must exit on the first error.
func TestDiskTransientFsyncErrorStopsNode(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	disk, backing := testdisk.Thin(t, 700, "400m")
	cluster, checkAgreement := startRecordingCluster(t, testcluster.Placement{Dir: disk.Dir},
		testcluster.Placement{}, testcluster.Placement{})
	l := newGrantLog()
	reader := newClient(t, cluster.Endpoints())
	stop := l.startWorkers(t, cluster.Endpoints(), numWorkers)
	defer stop()
	<-l.nextRound()
	backing.Fill(t)
	awaitDiskErrorExit(t, cluster, 0)
	<-l.nextRound() // served by the other nodes
	backing.Free(t)
	disk.Restart(t) // discard the pages that never reached the device
	restartAndVerify(t, cluster, l, reader, stop)
	checkAgreement()
}

// restartAndVerify restarts the first node, and checks that it catches up and that no acknowledged
// grant is lost.
func restartAndVerify(t *testing.T, cluster *testcluster.Processes, l *grantLog, reader *client.Client, stop func()) {
	t.Helper()
	cluster.Run(0)
	cluster.WaitReady()
	<-l.nextRound()
	stop()
	if !awaitCatchUp(t, cluster, 0) {
		t.Errorf("the node exited unexpectedly:\n%s", cluster.Log(0))
	}
	l.check(t.Context(), t, reader)
}

// TestDiskPermanentErrorStopsNode makes all disk operations of one node fail. That node must exit,
// and the other nodes must keep serving.
func TestDiskPermanentErrorStopsNode(t *testing.T) {
	tier.Full(t)
	t.Parallel()
	disk := testdisk.Ext4(t, 700)
	cluster, checkAgreement := startRecordingCluster(t, testcluster.Placement{Dir: disk.Dir},
		testcluster.Placement{}, testcluster.Placement{})
	l := newGrantLog()
	reader := newClient(t, cluster.Endpoints())
	stop := l.startWorkers(t, cluster.Endpoints(), numWorkers)
	defer stop()
	<-l.nextRound()
	disk.CutPower(t)
	awaitDiskErrorExit(t, cluster, 0)
	<-l.nextRound()
	disk.Restart(t)
	restartAndVerify(t, cluster, l, reader, stop)
	checkAgreement()
}

// TestDiskBitFlipOnReadStopsNode flips a bit whenever a node reads its log. The node must report
// the corruption and exit, and no acknowledged grant may be lost.
func TestDiskBitFlipOnReadStopsNode(t *testing.T) {
	tier.Full(t)
	testdisk.RequireRoot(t)
	f := faultfs.Mount(t, t.TempDir())
	cluster, _ := startRecordingCluster(t, testcluster.Placement{Dir: f.Dir}, testcluster.Placement{},
		testcluster.Placement{})
	l := newGrantLog()
	reader := newClient(t, cluster.Endpoints())
	stop := l.startWorkers(t, cluster.Endpoints(), numWorkers)
	defer stop()
	<-l.nextRound()
	cluster.Kill(0)
	injected := f.Inject(faultfs.Fault{Call: faultfs.Read, File: logFiles, Flip: 4096 + 100})
	cluster.Run(0)
	<-injected.Hit()
	<-cluster.Exited(0)
	if err, log := cluster.Stop(0), cluster.Log(0); err == nil || !strings.Contains(log, "is corrupt at byte") {
		t.Errorf("the node exited with %v, want a corruption error; log:\n%s", err, log)
	}
	<-l.nextRound()
	stop()
	l.check(t.Context(), t, reader)
}

// TestDiskSlowLeaderKeepsSessions slows down the leader's disk, first to 20 writes per second and
// then to 200 ms per fsync. Sessions with a TTL of three seconds must not expire, and the cluster
// must keep granting locks.
func TestDiskSlowLeaderKeepsSessions(t *testing.T) {
	tier.Full(t)
	testdisk.RequireRoot(t)
	var disks []*testdisk.Disk
	var faultFSs []*faultfs.FS
	var dirs []string
	for range 3 {
		d := testdisk.Ext4(t, 700)
		f := faultfs.Mount(t, d.Dir)
		disks, faultFSs, dirs = append(disks, d), append(faultFSs, f), append(dirs, f.Dir)
	}
	cluster := testcluster.StartProcesses(t, 3, dirs...)
	const ttl = 3 * time.Second
	c, err := client.New(client.Config{Endpoints: cluster.Endpoints(), TTL: ttl})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = c.Close(t.Context()) }()
	var held []*client.Lock
	for i := range 50 {
		lock, err := c.Lock(t.Context(), "slow/"+string(rune('A'+i)))
		if err != nil {
			t.Fatal(err)
		}
		held = append(held, lock)
	}
	l := newGrantLog()
	stop := l.startWorkers(t, cluster.Endpoints(), 6*numWorkers) // many requests share each fsync
	defer stop()
	for _, slowDown := range []func(i int) (restore func()){
		func(i int) func() {
			disks[i].Slow(t, 20)
			return func() { disks[i].Fast(t) }
		},
		func(i int) func() {
			injected := faultFSs[i].Inject(faultfs.Fault{Call: faultfs.Sync, Delay: 200 * time.Millisecond})
			return func() {
				if faultFSs[i].Hits(injected) == 0 {
					t.Error("no fsync was delayed")
				}
				faultFSs[i].Heal()
			}
		},
	} {
		timer := time.NewTimer(2 * ttl)
		restore := slowDown(cluster.AwaitLeader())
		<-l.nextRound()
		<-timer.C
		restore()
	}
	for _, lock := range held {
		if err := lock.Err(); err != nil {
			t.Errorf("%s: %v", lock.Name(), err)
		}
	}
	stop()
	l.check(t.Context(), t, newClient(t, cluster.Endpoints()))
}

// TestDiskFullOnEachNode completely fills the disk of each node in turn, under load. No node may
// exit, no acknowledged grant may be lost, and all nodes must catch up once space is available
// again.
func TestDiskFullOnEachNode(t *testing.T) {
	tier.Full(t)
	var disks []*testdisk.Disk
	var hosts []testcluster.Placement
	for range 3 {
		d := testdisk.Ext4(t, 700)
		disks, hosts = append(disks, d), append(hosts, testcluster.Placement{Dir: d.Dir})
	}
	cluster, checkAgreement := startRecordingCluster(t, hosts...)
	l := newGrantLog()
	reader := newClient(t, cluster.Endpoints())
	stop := l.startWorkers(t, cluster.Endpoints(), numWorkers)
	defer stop()
	<-l.nextRound()
	for i, d := range disks {
		waitUntil(t, "timed out waiting for the node to report a full disk", func() bool {
			d.Fill(t) // refill, because the node may have removed a file
			if !cluster.Running(i) {
				t.Fatalf("node %d exited unexpectedly:\n%s", i, cluster.Log(i))
			}
			s, err := fetchStatus(cluster, i)
			return err == nil && s.Disk.Free == 0
		})
		d.Free(t)
		<-l.nextRound()
		for node := range disks {
			if !cluster.Running(node) {
				t.Fatalf("node %d exited unexpectedly:\n%s", node, cluster.Log(node))
			}
		}
	}
	stop()
	for i := range disks {
		awaitCatchUp(t, cluster, i)
	}
	l.check(t.Context(), t, reader)
	checkAgreement()
}
