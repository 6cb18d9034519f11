package main

import (
	"errors"
	"fmt"
	"os"
	"runtime"
	"runtime/pprof"
	"runtime/trace"
)

// profile selects the profile to record during the measurement window.
type profile struct {
	Kind string // cpu, block, mutex, allocs or trace; empty disables profiling
	File string
}

// start starts profiling. The returned function stops profiling and writes the file.
func (p profile) start() (stop func() error, err error) {
	if p.Kind == "" {
		return func() error { return nil }, nil
	}
	f, err := os.Create(p.File)
	if err != nil {
		return nil, err
	}
	switch p.Kind {
	case "cpu":
		err = pprof.StartCPUProfile(f)
		stop = func() error {
			pprof.StopCPUProfile()
			return f.Close()
		}
	case "trace":
		err = trace.Start(f)
		stop = func() error {
			trace.Stop()
			return f.Close()
		}
	case "block", "mutex", "allocs":
		const blockRate = 10_000 // nanoseconds of blocking per sample
		runtime.SetBlockProfileRate(blockRate)
		runtime.SetMutexProfileFraction(10)
		stop = func() error { return errors.Join(pprof.Lookup(p.Kind).WriteTo(f, 0), f.Close()) }
	default:
		err = fmt.Errorf("unknown profile kind %q (want cpu, block, mutex, allocs or trace)", p.Kind)
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return stop, nil
}
