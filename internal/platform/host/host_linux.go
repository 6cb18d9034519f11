package host

import (
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/lockd/lockd/lockd/nodetypes"
)

// readSystemInfo fills in the file limits, clock state and CPU quota.
func readSystemInfo(h *nodetypes.Host) {
	h.Files = MaxOpenFiles()
	if entries, err := os.ReadDir("/proc/self/fd"); err == nil {
		h.FilesOpen = uint64(len(entries))
	}
	h.Sync = ClockSync()
	cgroups, err := os.ReadFile("/proc/self/cgroup")
	if err == nil {
		h.Quota, h.Throttled = cpuQuota("/sys/fs/cgroup", string(cgroups))
	}
}

// MaxOpenFiles returns the process's limit on open files, or 0 if it is unknown.
func MaxOpenFiles() uint64 {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return 0
	}
	return limit.Cur
}

// ClockSync returns the kernel's clock state. Adjtimex changes nothing when no mode is set.
func ClockSync() nodetypes.ClockSync {
	const unsynced = 0x40 // STA_UNSYNC
	var t syscall.Timex
	if _, err := syscall.Adjtimex(&t); err != nil {
		return nodetypes.ClockSync{}
	}
	return nodetypes.ClockSync{
		Known:  true,
		Synced: t.Status&unsynced == 0,
		Error:  (time.Duration(t.Maxerror) * time.Microsecond).Milliseconds(),
	}
}

// cpuQuota returns the lowest CPU limit among the process's cgroup (v2) and its ancestors. It also
// returns how often the cgroup with that limit was throttled. root is the cgroup mount point, and
// cgroups is the content of /proc/self/cgroup.
func cpuQuota(root, cgroups string) (processors float64, throttled uint64) {
	var path string
	for line := range strings.Lines(cgroups) {
		if rest, ok := strings.CutPrefix(strings.TrimSpace(line), "0::"); ok {
			path = rest
		}
	}
	for path = filepath.Clean("/" + path); ; path = filepath.Dir(path) {
		if text, err := os.ReadFile(filepath.Join(root, path, "cpu.max")); err == nil {
			if q := parseQuota(string(text)); q > 0 && (processors == 0 || q < processors) {
				processors = q
				throttled = readThrottleCount(filepath.Join(root, path, "cpu.stat"))
			}
		}
		if path == "/" {
			return processors, throttled
		}
	}
}

func parseQuota(text string) float64 {
	var quota, period float64
	if f := strings.Fields(text); len(f) == 2 {
		quota, _ = strconv.ParseFloat(f[0], 64) // "max" yields 0
		period, _ = strconv.ParseFloat(f[1], 64)
	}
	if period <= 0 {
		return 0
	}
	return quota / period
}

func readThrottleCount(file string) (n uint64) {
	text, _ := os.ReadFile(file)
	for line := range strings.Lines(string(text)) {
		if v, ok := strings.CutPrefix(strings.TrimSpace(line), "nr_throttled "); ok {
			n, _ = strconv.ParseUint(v, 10, 64)
		}
	}
	return n
}

// unsuitableFileSystem returns the name of dir's file system if it is unsuitable for the log, and
// "" otherwise.
func unsuitableFileSystem(dir string) string {
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil {
		return ""
	}
	switch uint32(s.Type) { //nolint:gosec // magic numbers have 32 bits
	case 0x01021994:
		return "tmpfs"
	case 0x858458f6:
		return "ramfs"
	case 0x6969:
		return "nfs"
	case 0xff534d42, 0xfe534d42, 0x517b:
		return "smb"
	}
	return ""
}

func syncData(f *os.File) error {
	for {
		if err := syscall.Fdatasync(int(f.Fd())); err != syscall.EINTR {
			return err
		}
	}
}
