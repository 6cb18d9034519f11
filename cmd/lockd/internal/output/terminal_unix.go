//go:build unix

package output

import (
	"cmp"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// IsTerminal reports whether w is a terminal.
func IsTerminal(w io.Writer) bool { return Width(w) > 0 }

// Width returns the number of columns of w, or 0 if w is not a terminal.
func Width(w io.Writer) int {
	width, _ := Size(w)
	return width
}

// Size returns the size of w, or zeros if w is not a terminal.
func Size(w io.Writer) (width, rows int) {
	f, ok := w.(*os.File)
	if !ok {
		return 0, 0
	}
	size, err := unix.IoctlGetWinsize(int(f.Fd()), unix.TIOCGWINSZ)
	if err != nil {
		return 0, 0
	}
	return cmp.Or(int(size.Col), DefaultWidth), cmp.Or(int(size.Row), DefaultHeight)
}

// A Keyboard reads single key presses without echo. Keys such as Ctrl-C still generate signals.
type Keyboard struct {
	fd           int
	originalMode *unix.Termios
}

// OpenKeyboard switches the terminal f to unbuffered input. It returns nil if f is not a terminal
// or this process is in the background.
func OpenKeyboard(f *os.File) *Keyboard {
	k := &Keyboard{fd: int(f.Fd())}
	state, err := unix.IoctlGetTermios(k.fd, getTermios)
	if err != nil || !IsForeground(k.fd) {
		return nil
	}
	k.originalMode = state
	raw := *state
	raw.Lflag &^= unix.ICANON | unix.ECHO
	raw.Cc[unix.VMIN], raw.Cc[unix.VTIME] = 0, 1 // reads time out after 100ms
	if err := unix.IoctlSetTermios(k.fd, setTermios, &raw); err != nil {
		return nil
	}
	return k
}

// ReadKey returns the next key, or 0 if none is pressed within 100ms.
func (k *Keyboard) ReadKey() byte {
	var key [1]byte
	if n, err := unix.Read(k.fd, key[:]); n == 1 && err == nil {
		return key[0]
	}
	return 0
}

// Close restores the terminal's original mode.
func (k *Keyboard) Close() {
	// Ignore the error, which occurs only if the terminal has been closed.
	_ = unix.IoctlSetTermios(k.fd, setTermios, k.originalMode)
}

// IsForeground reports whether this process group is the foreground group of the terminal fd.
func IsForeground(fd int) bool {
	group, err := unix.IoctlGetInt(fd, unix.TIOCGPGRP)
	return err == nil && group == syscall.Getpgrp()
}

// SetForeground makes group the foreground process group of the terminal fd. It ignores errors,
// which occur only if the terminal has been closed.
func SetForeground(fd, group int) {
	_ = unix.IoctlSetPointerInt(fd, unix.TIOCSPGRP, group)
}

// IsCanonical reports whether the terminal fd is in canonical (line) mode.
func IsCanonical(fd int) bool {
	state, err := unix.IoctlGetTermios(fd, getTermios)
	return err == nil && state.Lflag&unix.ICANON != 0
}
