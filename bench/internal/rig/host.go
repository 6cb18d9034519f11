package rig

import (
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"strings"
	"time"
)

// Host describes the machine and software versions used for a benchmark run.
type Host struct {
	Time    time.Time
	CPUs    int
	Model   string
	Kernel  string
	Go      string
	Load    string            // 1-, 5- and 15-minute load averages before the run
	Modules map[string]string // versions of the compared modules, by module path
}

// ThisHost describes the current machine. It includes the versions of the given modules that are
// linked into this binary.
func ThisHost(modules ...string) Host {
	h := Host{
		Time:    time.Now().UTC().Truncate(time.Second),
		CPUs:    runtime.NumCPU(),
		Go:      runtime.Version(),
		Modules: map[string]string{},
	}
	h.Kernel = firstLine("/proc/sys/kernel/osrelease")
	h.Load = strings.Join(strings.Fields(firstLine("/proc/loadavg"))[:3], " ")
	if b, err := os.ReadFile("/proc/cpuinfo"); err == nil {
		for line := range strings.Lines(string(b)) {
			if key, value, ok := strings.Cut(line, ":"); ok && strings.TrimSpace(key) == "model name" {
				h.Model = strings.TrimSpace(value)
				break
			}
		}
	}
	if info, ok := debug.ReadBuildInfo(); ok {
		for _, m := range info.Deps {
			if slices.Contains(modules, m.Path) {
				h.Modules[m.Path] = m.Version
			}
		}
	}
	return h
}

// String returns a one-line summary for a report header.
func (h Host) String() string {
	return fmt.Sprintf("%s; %d CPUs, %s; kernel %s; %s; initial load average: %s",
		h.Time.Format(time.RFC3339), h.CPUs, h.Model, h.Kernel, h.Go, h.Load)
}

func firstLine(file string) string {
	b, err := os.ReadFile(file)
	if err != nil {
		return "? ? ?"
	}
	line, _, _ := strings.Cut(string(b), "\n")
	return line
}
