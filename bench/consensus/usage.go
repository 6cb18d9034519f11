package main

import (
	"fmt"
	"runtime"
	"syscall"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// usage is the cumulative resource usage of this process and of the machine.
type usage struct {
	cpu           time.Duration
	peakRSS       int64 // bytes
	allocs, bytes uint64
	machineCPU    time.Duration // CPU time of the whole machine
}

func readUsage() (usage, error) {
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	var r syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &r); err != nil {
		return usage{}, fmt.Errorf("getrusage: %w", err)
	}
	machineCPU, err := rig.MachineTime()
	return usage{
		cpu:     time.Duration(r.Utime.Nano() + r.Stime.Nano()),
		peakRSS: r.Maxrss << 10, // Linux reports KiB
		allocs:  m.Mallocs, bytes: m.TotalAlloc,
		machineCPU: machineCPU,
	}, err
}
