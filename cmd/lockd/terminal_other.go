//go:build !unix

package main

import (
	"io"
	"os"
)

// IsTerminal reports whether w is a terminal.
func isTerminal(w io.Writer) bool { return columns(w) > 0 }

// Width returns the number of columns of w, or 0 if w is not a terminal.
func columns(w io.Writer) int {
	f, ok := w.(*os.File)
	if !ok {
		return 0
	}
	if info, err := f.Stat(); err != nil || info.Mode()&os.ModeCharDevice == 0 {
		return 0
	}
	return defaultColumns
}

// Size returns the size of w, or zeros if w is not a terminal.
func sizeOf(w io.Writer) (width, rows int) {
	if columns(w) == 0 {
		return 0, 0
	}
	return defaultColumns, defaultRows
}

// A Keyboard reads single key presses. It is not supported on this platform.
type keyboard struct{}

func openKeyboard(*os.File) *keyboard { return nil }

func (k *keyboard) pressed() byte { return 0 }

func (k *keyboard) close() {}
