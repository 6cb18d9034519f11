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

// withDiskStall adds a recently reported disk stall to err, the cause of an unanswered request.
func (d *directory) withDiskStall(err error) error {
	stall := d.diskStall.Load()
	if stall == nil || time.Since(stall.receivedAt) >= diskStallMemory {
		return err
	}
	return fmt.Errorf("%w: %w: %s", err, ErrDiskStalled, stall.text)
}
