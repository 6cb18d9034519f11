package audit

import "io"

// Wrap replaces the file of a Log with a wrapper. It must be called before Run.
func Wrap(l *Log, wrap func(io.WriteCloser) io.WriteCloser) { l.file = wrap(l.file) }

// SetFreeSpace replaces the measurement of the volume's free bytes. It must be called before Run.
func SetFreeSpace(l *Log, free func(path string) (uint64, error)) { l.freeSpace = free }
