//go:build !linux

package host

import (
	"math"
	"os"
)

func (*Host) system() {}

// FilesMax returns how many files the process may have open, 0 if nobody knows.
func FilesMax() uint64 { return 0 }

func processLimit() uint64 { return math.MaxInt64 }

func fileSystem(string) string { return "" }

func syncData(f *os.File) error { return f.Sync() }
