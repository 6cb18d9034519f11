//go:build unix

package main

import (
	"cmp"
	"io"
	"os"

	"golang.org/x/sys/unix"
)

// IsTerminal reports whether w is a terminal.
func isTerminal(w io.Writer) bool { return columns(w) > 0 }

// Width returns the number of columns of w, or 0 if w is not a terminal.
func columns(w io.Writer) int {
	width, _ := sizeOf(w)
	return width
}

// Size returns the size of w, or zeros if w is not a terminal.
func sizeOf(w io.Writer) (width, rows int) {
	f, ok := w.(*os.File)
	if !ok {
		return 0, 0
	}
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0, 0
	}
	return cmp.Or(int(size.Col), defaultColumns), cmp.Or(int(size.Row), defaultRows)
}

// A Keyboard reads single key presses without echo. Keys such as Ctrl-C still generate signals.
type keyboard struct {
	fd    int
	saved *unix.Termios
}

// OpenKeyboard switches the terminal f to unbuffered input. It returns nil if f is not a terminal
// or this process is in the background.
func openKeyboard(f *os.File) *keyboard {
	k := &keyboard{fd: int(f.Fd())}
	state, err := unix.IoctlGetTermios(k.fd, getTermios)
	if err != nil || !foreground(k.fd) {
		return nil
	}
	k.saved = state
	raw := *state
	raw.Lflag &^= unix.ICANON | unix.ECHO
	raw.Cc[unix.VMIN], raw.Cc[unix.VTIME] = 0, 1 // reads time out after 100ms
	if err := unix.IoctlSetTermios(k.fd, setTermios, &raw); err != nil {
		return nil
	}
	return k
}

// ReadKey returns the next key, or 0 if none is pressed within 100ms.
func (k *keyboard) pressed() byte {
	var key [1]byte
	if n, err := unix.Read(k.fd, key[:]); n == 1 && err == nil {
		return key[0]
	}
	return 0
}

// Close restores the terminal's original mode.
func (k *keyboard) close() {
	// Fails only if the terminal is closed.
	_ = unix.IoctlSetTermios(k.fd, setTermios, k.saved)
}
