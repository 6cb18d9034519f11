package wal

import (
	"errors"
	"os"
	"syscall"
)

// dataSync flushes the file's data and only the metadata required to read it back. If the file has
// not grown, this avoids a journal commit.
func dataSync(f *os.File) error {
	fd := int(f.Fd())
	for {
		if err := syscall.Fdatasync(fd); !errors.Is(err, syscall.EINTR) {
			return os.NewSyscallError("fdatasync", err)
		}
	}
}
