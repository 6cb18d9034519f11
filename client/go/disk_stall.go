package client

import (
	"fmt"
	"time"
)

// diskStallMemory is how long a DiskStalled event explains a timeout. A node repeats the event
// several times per second, but a slow disk completes a write now and then.
const diskStallMemory = 2 * time.Second

// A diskStall is a node's report that requests are waiting for a disk.
type diskStall struct {
	text       string
	receivedAt time.Time
}

// withDiskStall returns the error of a request that was canceled with the given cause. If a node
// has just reported a disk stall, the result names the stall in place of err, but still matches
// err.
func (d *directory) withDiskStall(cause, err error) error {
	stall := d.diskStall.Load()
	if stall == nil || time.Since(stall.receivedAt) >= diskStallMemory {
		return err
	}
	return &diskStallError{cause: cause, text: stall.text, err: err}
}

type diskStallError struct {
	cause error
	text  string
	err   error
}

func (e *diskStallError) Error() string {
	return fmt.Sprintf("%v: %v: %s", e.cause, ErrDiskStalled, e.text)
}

// Unwrap returns ErrDiskStalled and the error that it has replaced.
func (e *diskStallError) Unwrap() []error { return []error{ErrDiskStalled, e.err} }
