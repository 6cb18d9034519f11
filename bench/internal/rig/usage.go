package rig

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// clockTick is the unit of the CPU times in /proc.
const clockTick = 10 * time.Millisecond

// MachineTime returns the total time that the machine's CPUs have been busy. It parses the first
// line of /proc/stat, whose columns are user, nice, system, idle, iowait, irq, softirq and steal.
func MachineTime() (time.Duration, error) {
	const file, columns, idle, iowait = "/proc/stat", 8, 3, 4
	b, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	line, _, _ := strings.Cut(string(b), "\n")
	fields := strings.Fields(line)
	if len(fields) < 1+columns {
		return 0, fmt.Errorf("%s: too few fields in line %q", file, line)
	}
	var sum int64
	for i, f := range fields[1 : 1+columns] {
		n, err := strconv.ParseInt(f, 10, 64)
		if err != nil {
			return 0, fmt.Errorf("%s: %w", file, err)
		}
		if i != idle && i != iowait {
			sum += n
		}
	}
	return time.Duration(sum) * clockTick, nil
}

// ProcessTime returns the total user and system CPU time of the given processes.
func ProcessTime(pids ...int) (sum time.Duration, err error) {
	for _, pid := range pids {
		clock := int32(^pid<<3 | 2) // the result of clock_getcpuclockid(3) on Linux
		var t unix.Timespec
		if err := unix.ClockGettime(clock, &t); err != nil {
			return 0, fmt.Errorf("read CPU time of process %d: %w", pid, err)
		}
		sum += time.Duration(t.Nano())
	}
	return sum, nil
}

// RSS returns the resident set size of a process in bytes.
func RSS(pid int) (int64, error) { return statusBytes(pid, "VmRSS") }

// PeakRSS returns the highest resident set size that a process has reached, in bytes.
func PeakRSS(pid int) (int64, error) { return statusBytes(pid, "VmHWM") }

// statusBytes returns a memory field of /proc/PID/status in bytes.
func statusBytes(pid int, field string) (int64, error) {
	file := fmt.Sprintf("/proc/%d/status", pid)
	b, err := os.ReadFile(file)
	if err != nil {
		return 0, err
	}
	for line := range strings.Lines(string(b)) {
		if value, ok := strings.CutPrefix(line, field+":"); ok {
			kib, err := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(value), " kB"), 10, 64)
			if err != nil {
				return 0, fmt.Errorf("%s: %w", file, err)
			}
			return kib << 10, nil
		}
	}
	return 0, fmt.Errorf("%s: no %s line; process %d may have exited", file, field, pid)
}

// WaitIdle waits until the machine is nearly idle. It returns nil if the timeout expires first.
func WaitIdle(ctx context.Context, timeout time.Duration) error {
	const interval, threshold = 300 * time.Millisecond, 0.2 // threshold is a fraction of one CPU
	for deadline := time.Now().Add(timeout); time.Now().Before(deadline); {
		before, err := MachineTime()
		if err != nil {
			return err
		}
		if err := Sleep(ctx, interval); err != nil {
			return err
		}
		after, err := MachineTime()
		if err != nil || (after-before).Seconds() < threshold*interval.Seconds() {
			return err
		}
	}
	return nil
}

// Sleep waits until d has elapsed or ctx is done.
func Sleep(ctx context.Context, d time.Duration) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// CheckOnDisk returns an error if dir is on an in-memory file system, where fsync is a no-op.
func CheckOnDisk(dir string) error {
	const tmpfs, ramfs = 0x01021994, 0x858458f6
	var s syscall.Statfs_t
	if err := syscall.Statfs(dir, &s); err != nil {
		return fmt.Errorf("statfs %s: %w", dir, err)
	}
	if s.Type == tmpfs || s.Type == ramfs {
		return fmt.Errorf("%s is on an in-memory file system, where fsync is a no-op; use -dir", dir)
	}
	return nil
}

// ContextSwitches returns the total number of voluntary and involuntary context switches of the
// given processes. Threads that have exited are not counted.
func ContextSwitches(pids ...int) (sum int64, err error) {
	for _, pid := range pids {
		files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/status", pid))
		if err != nil {
			return 0, err
		}
		for _, file := range files {
			b, err := os.ReadFile(file)
			if errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ESRCH) {
				continue // the thread has exited
			}
			if err != nil {
				return 0, err
			}
			for line := range strings.Lines(string(b)) {
				name, value, _ := strings.Cut(line, ":")
				if !strings.HasSuffix(name, "voluntary_ctxt_switches") {
					continue
				}
				n, err := strconv.ParseInt(strings.TrimSpace(value), 10, 64)
				if err != nil {
					return 0, fmt.Errorf("%s: %w", file, err)
				}
				sum += n
			}
		}
	}
	return sum, nil
}
