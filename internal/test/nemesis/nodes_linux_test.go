package nemesis

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/lockd/lockd/lockd"
)

// errNoTarget means that a fault has no eligible target at the moment. The runner retries it later.
var errNoTarget = errors.New("no eligible target for the fault")

// shuffledNodes returns all nodes in a random order that the fault's seed determines.
func (tb *testbed) shuffledNodes(f fault) []int {
	return rand.New(rand.NewPCG(f.seed, 0)).Perm(clusterSize)
}

// pickNode returns a random node that is ready and not reserved by another fault.
func (tb *testbed) pickNode(f fault) (int, error) {
	for _, i := range tb.shuffledNodes(f) {
		if !tb.reserved[i] && tb.isReady(i) {
			return i, nil
		}
	}
	return 0, errNoTarget
}

// isReady reports whether a node is running and has reported that it is ready.
func (tb *testbed) isReady(i int) bool {
	if !tb.cluster.Running(i) {
		return false
	}
	select {
	case <-tb.cluster.Ready(i):
		return true
	default:
		return false
	}
}

// findLeader returns the leader with the highest term. It returns errNoTarget if there is no leader
// or if another fault has reserved the leader.
func (tb *testbed) findLeader() (int, error) {
	best, term := -1, uint64(0)
	for i, s := range tb.statuses() {
		if s.Role == "leader" && s.Term > term {
			best, term = i, s.Term
		}
	}
	if best < 0 || tb.reserved[best] {
		return 0, errNoTarget
	}
	return best, nil
}

// statuses queries the status of every node. The status is zero for a node that is reserved by a
// fault, not ready or unresponsive.
func (tb *testbed) statuses() [clusterSize]lockd.NodeStatus {
	var statuses [clusterSize]lockd.NodeStatus
	for i := range statuses {
		if tb.reserved[i] || !tb.isReady(i) {
			continue
		}
		if s, err := tb.cluster.Status(tb.http, i, time.Second); err == nil {
			statuses[i] = s
		}
	}
	return statuses
}

// reserve reserves nodes for one fault, so that no other fault targets them until unreserve is
// called.
func (tb *testbed) reserve(nodes ...int) {
	for _, i := range nodes {
		tb.reserved[i] = true
	}
}

func (tb *testbed) unreserve(nodes ...int) {
	for _, i := range nodes {
		tb.reserved[i] = false
	}
}

// kill kills nodes simultaneously. The returned function restarts them.
func (tb *testbed) kill(targets ...int) (restart func() int64) {
	tb.reserve(targets...)
	tb.cluster.Kill(targets...)
	return func() int64 {
		for _, i := range targets {
			tb.cluster.Run(i)
		}
		tb.unreserve(targets...)
		return int64(len(targets))
	}
}

// pickTarget returns the leader if the fault applies to the leader, and a random node otherwise.
func (tb *testbed) pickTarget(f fault) (int, error) {
	if f.kind == killLeader || f.kind == pauseLeader || (f.kind == hungDisk || f.kind == slowDisk) && f.seed%2 == 0 {
		return tb.findLeader()
	}
	return tb.pickNode(f)
}

// crashNodes kills one or more nodes.
func (tb *testbed) crashNodes(f fault) (func() int64, error) {
	want := map[faultKind]int{killMinority: clusterSize / 2, killAll: clusterSize}[f.kind]
	if want == 0 {
		node, err := tb.pickTarget(f)
		if err != nil {
			return nil, err
		}
		return tb.kill(node), nil
	}
	targets := slices.DeleteFunc(tb.shuffledNodes(f),
		func(i int) bool { return tb.reserved[i] || !tb.cluster.Running(i) })
	if len(targets) < min(want, clusterSize-1) { // one node may already be down
		return nil, errNoTarget
	}
	return tb.kill(targets[:min(want, len(targets))]...), nil
}

// suspendNode pauses a node with SIGSTOP.
func (tb *testbed) suspendNode(f fault) (func() int64, error) {
	node, err := tb.pickTarget(f)
	if err != nil {
		return nil, err
	}
	tb.reserve(node)
	tb.cluster.Signal(node, syscall.SIGSTOP)
	return func() int64 {
		stopped := tb.cluster.Running(node) && strings.Contains(threadStates(tb.cluster.PID(node)), "T")
		tb.cluster.Signal(node, syscall.SIGCONT)
		tb.unreserve(node)
		return boolToCount(stopped)
	}, nil
}

func boolToCount(affected bool) int64 {
	if affected {
		return 1
	}
	return 0
}

// threadStates returns one letter per thread of a process: R for running, S for sleeping, D for
// waiting on disk and T for stopped.
func threadStates(pid int) string {
	tasks, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", pid))
	if err != nil {
		return ""
	}
	var states strings.Builder
	for _, task := range tasks {
		text, err := os.ReadFile(task)
		if err != nil {
			continue
		}
		_, rest, _ := strings.Cut(string(text), ") ")
		states.WriteString(rest[:min(1, len(rest))])
	}
	return states.String()
}

// cutPower simulates power loss on one or all nodes. It pauses the processes first, because an
// fsync in flight may report success when the file system shuts down. After real power loss, no
// process would see that result.
func (tb *testbed) cutPower(f fault) (func() int64, error) {
	var targets []int
	if f.kind == powerCutAll {
		targets = slices.DeleteFunc(tb.shuffledNodes(f),
			func(i int) bool { return tb.reserved[i] || !tb.cluster.Running(i) })
		if len(targets) < clusterSize-1 {
			return nil, errNoTarget
		}
	} else {
		node, err := tb.pickNode(f)
		if err != nil {
			return nil, err
		}
		targets = []int{node}
	}
	for _, i := range targets {
		tb.cluster.Signal(i, syscall.SIGSTOP)
	}
	for _, i := range targets {
		if err := tb.waitFor("SIGSTOP takes effect on node "+strconv.Itoa(i), 5*time.Second,
			func() bool { return strings.Trim(threadStates(tb.cluster.PID(i)), "TD") == "" }); err != nil {
			return nil, err
		}
	}
	for _, i := range targets {
		tb.disks[i].CutPower(tb.t)
	}
	restart := tb.kill(targets...)
	for _, i := range targets {
		tb.disks[i].Restart(tb.t)
	}
	return restart, nil
}

// hangDisk blocks all writes to a node's disk.
func (tb *testbed) hangDisk(f fault) (func() int64, error) {
	node, err := tb.pickTarget(f)
	if err != nil {
		return nil, err
	}
	tb.reserve(node)
	tb.disks[node].Freeze(tb.t)
	return func() int64 {
		blocked := tb.waitBlockedOnDisk(node)
		tb.disks[node].Thaw(tb.t)
		tb.unreserve(node)
		return boolToCount(blocked)
	}, nil
}

// maxExtraHang is the maximum time by which a hung-disk fault is extended if the node has not tried
// to write yet, for example because the node is isolated.
const maxExtraHang = 10 * time.Second

// waitBlockedOnDisk waits until a node is blocked on its disk, and reports whether that happened.
func (tb *testbed) waitBlockedOnDisk(node int) bool {
	ticker := time.NewTicker(20 * time.Millisecond)
	defer ticker.Stop()
	for start := time.Now(); tb.cluster.Running(node); <-ticker.C {
		if strings.Contains(threadStates(tb.cluster.PID(node)), "D") {
			return true
		}
		if time.Since(start) > maxExtraHang {
			return false
		}
	}
	return false
}

// fillDisk allocates all or nearly all of the free space on a node's disk.
func (tb *testbed) fillDisk(f fault) (func() int64, error) {
	node, err := tb.pickNode(f)
	if err != nil {
		return nil, err
	}
	tb.reserve(node)
	filler, err := os.Create(filepath.Join(tb.disks[node].Dir, "filler"))
	if err != nil {
		return nil, err
	}
	leaveFree := int64(0)
	if f.severity < 0.5 {
		leaveFree = 16 << 20 // below the node's minimum free space
	}
	allocated, err := growFile(filler, leaveFree)
	if err != nil {
		return nil, err
	}
	return func() int64 {
		// Sync the removal, so that a later power cut does not restore the file.
		if err := errors.Join(os.Remove(filler.Name()), unix.Syncfs(int(filler.Fd())), filler.Close()); err != nil {
			tb.t.Errorf("free disk space: %v", err)
		}
		tb.unreserve(node)
		return boolToCount(allocated)
	}, nil
}

// growFile extends a file until only leaveFree bytes of the file system are free. It reports
// whether it allocated anything.
func growFile(f *os.File, leaveFree int64) (allocated bool, err error) {
	size := int64(0)
	for step := int64(64 << 20); step >= 4096; {
		var s unix.Statfs_t
		if err := unix.Fstatfs(int(f.Fd()), &s); err != nil {
			return false, err
		}
		if free := int64(s.Bavail) * s.Bsize; free-step < leaveFree {
			step /= 2
			continue
		}
		switch err := unix.Fallocate(int(f.Fd()), 0, size, step); {
		case errors.Is(err, unix.ENOSPC):
			step /= 2
		case err != nil:
			return false, fmt.Errorf("fill disk: %w", err)
		default:
			size += step
		}
	}
	return size > 0, nil
}

// slowDownDisk limits the writes per second to a node's disk.
func (tb *testbed) slowDownDisk(f fault) (func() int64, error) {
	node, err := tb.pickTarget(f)
	if err != nil {
		return nil, err
	}
	tb.reserve(node)
	throttle, err := tb.throttleDisk(tb.disks[node].Dir, tb.cluster.PID(node), 10+int(f.severity*40))
	if err != nil {
		return nil, err
	}
	return func() int64 {
		throttledWrites, err := throttle.remove()
		if err != nil {
			tb.t.Errorf("remove disk throttle: %v", err)
		}
		tb.unreserve(node)
		return throttledWrites
	}, nil
}
