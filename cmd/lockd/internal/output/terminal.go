package output

import (
	"io"
	"os"
)

// The size to assume if a terminal does not report one.
const (
	DefaultWidth  = 80
	DefaultHeight = 24
)

// UseColor reports whether w is a terminal and the environment permits color.
func UseColor(w io.Writer) bool {
	return os.Getenv("NO_COLOR") == "" && os.Getenv("TERM") != "dumb" && IsTerminal(w)
}
