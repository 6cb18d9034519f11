package audit

import "io"

// Wrap puts something before the file of a Log that does not run yet.
func Wrap(l *Log, wrap func(io.WriteCloser) io.WriteCloser) { l.file = wrap(l.file) }
