//go:build !unix

package output

import (
	"io"
	"os"
)

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool { return Width(w) > 0 }

// Width returns the number of columns of w, or 0 if w is not a terminal.
func Width(w io.Writer) int {
	f, ok := w.(*os.File)
	if !ok {
		return 0
	}
	if info, err := f.Stat(); err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return 0
	}
	return DefaultWidth
}

// Size returns the size of w, or zeros if w is not a terminal.
func Size(w io.Writer) (width, rows int) {
	if Width(w) == 0 {
		return 0, 0
	}
	return DefaultWidth, DefaultHeight
}

// A Keyboard reads single key presses. It is not supported on this platform.
type Keyboard struct{}

// OpenKeyboard returns nil.
func OpenKeyboard(*os.File) *Keyboard { return nil }

// ReadKey returns 0.
func (k *Keyboard) ReadKey() byte { return 0 }

// Close does nothing.
func (k *Keyboard) Close() {}
