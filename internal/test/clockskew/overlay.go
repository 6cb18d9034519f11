package clockskew

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// patch replaces text that must occur exactly once in a file of package runtime.
type patch struct{ file, old, new string }

// patches route all clock reads through lockdMono and lockdNow.
var patches = []patch{
	{
		"time_nofake.go",
		"func nanotime() int64 {\n\treturn nanotime1()\n}\n",
		"func nanotime() int64 {\n\treturn lockdMono()\n}\n",
	},
	{
		"timeasm.go",
		"//go:linkname time_now time.now\nfunc time_now() (sec int64, nsec int32, mono int64)\n",
		"//go:linkname time_now time.now\n//go:nosplit\n" +
			"func time_now() (sec int64, nsec int32, mono int64) { return lockdNow() }\n\n" +
			"func lockdMachineNow() (sec int64, nsec int32, mono int64)\n",
	},
	{
		"time_linux_amd64.s",
		"TEXT time·now<ABIInternal>(SB),NOSPLIT,$16-24\n",
		"TEXT ·lockdMachineNow<ABIInternal>(SB),NOSPLIT,$16-24\n",
	},
}

// clockSource is a file that the overlay adds to package runtime. Its lockdState must match the
// state type in set.go. The clock may be read in a signal handler or on a stack that cannot grow,
// so this code must not split the stack, allocate or block.
const clockSource = `//go:build !faketime

package runtime

import (
	"internal/runtime/atomic"
	"unsafe"
)

//go:linkname lockdClock
var lockdClock unsafe.Pointer

type lockdState struct{ base, offset, drifted, prevDrift, drift, wall int64 }

//go:linkname lockdSystemTime
func lockdSystemTime() int64 { return nanotime1() }

//go:linkname lockdTotalDrift
//go:nosplit
func lockdTotalDrift(s *lockdState, mono int64) int64 {
	drift := s.drift
	if mono < s.base {
		drift = s.prevDrift
	}
	return s.drifted + lockdDriftAt(mono, drift) - lockdDriftAt(s.base, drift)
}

// lockdDriftAt returns ppm millionths of mono, without overflow. The result is exact to the
// nanosecond, because a slow clock would step back if its drift grew in larger steps.
//
//go:nosplit
func lockdDriftAt(mono, ppm int64) int64 { return mono/1e6*ppm + mono%1e6*ppm/1e6 }

//go:nosplit
func lockdMono() int64 {
	for {
		s := (*lockdState)(atomic.Loadp(unsafe.Pointer(&lockdClock)))
		mono := nanotime1()
		if s != (*lockdState)(atomic.Loadp(unsafe.Pointer(&lockdClock))) {
			continue // the state changed between the two reads, so mono may not belong to s
		}
		if s == nil {
			return mono
		}
		return mono + s.offset + lockdTotalDrift(s, mono)
	}
}

//go:nosplit
func lockdNow() (sec int64, nsec int32, mono int64) {
	var s *lockdState
	for {
		s = (*lockdState)(atomic.Loadp(unsafe.Pointer(&lockdClock)))
		sec, nsec, mono = lockdMachineNow()
		if s == (*lockdState)(atomic.Loadp(unsafe.Pointer(&lockdClock))) {
			break
		}
	}
	if s == nil {
		return sec, nsec, mono
	}
	totalDrift := lockdTotalDrift(s, mono)
	wallOffset := s.wall + totalDrift + int64(nsec)
	sec += wallOffset / 1e9
	wallOffset %= 1e9
	if wallOffset < 0 {
		wallOffset += 1e9
		sec--
	}
	return sec, int32(wallOffset), mono + s.offset + totalDrift
}
`

// Overlay writes patched runtime files for the Go distribution at goroot into dir, and returns the
// path of the overlay file for "go build -overlay". It fails if the text of a patch does not occur
// exactly once.
func Overlay(goroot, dir string) (string, error) {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return "", err
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	runtimeDir := filepath.Join(goroot, "src", "runtime")
	replace := map[string]string{}
	write := func(name, text string) error {
		path := filepath.Join(dir, name)
		replace[filepath.Join(runtimeDir, name)] = path
		return os.WriteFile(path, []byte(text), 0o644)
	}
	for _, c := range patches {
		text, err := os.ReadFile(filepath.Join(runtimeDir, c.file))
		if err != nil {
			return "", err
		}
		if n := strings.Count(string(text), c.old); n != 1 {
			return "", fmt.Errorf("%s: found %d occurrences of %q, want 1", filepath.Join(runtimeDir, c.file), n, c.old)
		}
		if err := write(c.file, strings.Replace(string(text), c.old, c.new, 1)); err != nil {
			return "", err
		}
	}
	if err := write("lockd_clock.go", clockSource); err != nil {
		return "", err
	}
	data, err := json.MarshalIndent(map[string]any{"Replace": replace}, "", "\t")
	if err != nil {
		return "", err
	}
	overlay := filepath.Join(dir, "overlay.json")
	return overlay, os.WriteFile(overlay, data, 0o644)
}
