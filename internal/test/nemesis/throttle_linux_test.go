package nemesis

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

// diskThrottle is a cgroup v1 blkio group that limits one process's writes to one device.
type diskThrottle struct{ group, device string }

const blkioRoot = "/sys/fs/cgroup/blkio"

// throttleDisk limits the writes per second of a process to the device that holds dir.
func (tb *testbed) throttleDisk(dir string, pid, writesPerSecond int) (*diskThrottle, error) {
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return nil, err
	}
	t := &diskThrottle{
		group:  filepath.Join(blkioRoot, fmt.Sprintf("lockd-nemesis-%d-%d", os.Getpid(), pid)),
		device: fmt.Sprintf("%d:%d", unix.Major(stat.Dev), unix.Minor(stat.Dev)),
	}
	if err := os.Mkdir(t.group, 0o755); err != nil {
		return nil, fmt.Errorf("create blkio cgroup: %w", err)
	}
	cleanup := sync.OnceFunc(func() { _, _ = t.remove() }) // in case the test fails
	tb.t.Cleanup(cleanup)
	err := errors.Join(
		t.write(t.group, "blkio.throttle.write_iops_device", t.device+" "+strconv.Itoa(writesPerSecond)),
		t.write(t.group, "cgroup.procs", strconv.Itoa(pid)),
	)
	return t, err
}

func (t *diskThrottle) write(group, file, text string) error {
	return os.WriteFile(filepath.Join(group, file), []byte(text), 0o600)
}

// remove lifts the limit, deletes the cgroup and returns the number of writes that were throttled.
func (t *diskThrottle) remove() (int64, error) {
	text, err := os.ReadFile(filepath.Join(t.group, "blkio.throttle.io_serviced"))
	if errors.Is(err, os.ErrNotExist) {
		return 0, nil // already removed
	}
	writes := int64(0)
	for line := range strings.Lines(string(text)) {
		if fields := strings.Fields(line); len(fields) == 3 && fields[0] == t.device && fields[1] == "Write" {
			writes, err = strconv.ParseInt(fields[2], 10, 64)
		}
	}
	processes, opErr := os.ReadFile(filepath.Join(t.group, "cgroup.procs"))
	err = errors.Join(err, opErr)
	for pid := range strings.FieldsSeq(string(processes)) {
		if opErr := t.write(blkioRoot, "cgroup.procs", pid); !errors.Is(opErr, unix.ESRCH) {
			err = errors.Join(err, opErr)
		}
	}
	return writes, errors.Join(err, os.Remove(t.group))
}
