//go:build !linux

package host

import (
	"os"

	"github.com/lockd/lockd/lockd/nodetypes"
)

func readSystemInfo(*nodetypes.Host) {}

// MaxOpenFiles returns 0, because the limit on open files is unknown on this system.
func MaxOpenFiles() uint64 { return 0 }

// ClockSync returns the zero value, because the clock state is unknown on this system.
func ClockSync() nodetypes.ClockSync { return nodetypes.ClockSync{} }

func unsuitableFileSystem(string) string { return "" }

func syncData(f *os.File) error { return f.Sync() }
