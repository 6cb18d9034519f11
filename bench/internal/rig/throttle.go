package rig

import (
	"context"
	"errors"
	"syscall"
	"time"
)

// Throttle limits the running nodes to a total of share CPUs until ctx is canceled. Like a
// container's CPU limit, it pauses them whenever they have used their quota. It uses signals, which
// need no privileges.
func (c *Cluster) Throttle(ctx context.Context, share float64) (err error) {
	const interval = 5 * time.Millisecond
	defer func() { err = errors.Join(err, c.signalAll(syscall.SIGCONT)) }()
	q := quota{share: share, at: time.Now()}
	if q.used, err = ProcessTime(c.PIDs()...); err != nil {
		return err
	}
	last := syscall.SIGCONT
	for Sleep(ctx, interval) == nil {
		used, err := ProcessTime(c.PIDs()...)
		if err != nil {
			return err
		}
		next := syscall.SIGSTOP
		if q.charge(time.Now(), used) {
			next = syscall.SIGCONT
		}
		if next == last {
			continue
		}
		if err := c.signalAll(next); err != nil {
			return err
		}
		last = next
	}
	return nil
}

func (c *Cluster) signalAll(s syscall.Signal) (err error) {
	for _, n := range c.Nodes {
		err = errors.Join(err, n.Process.Signal(s))
	}
	return err
}

// maxBurst is the most CPU time that idle nodes can save up.
const maxBurst = 25 * time.Millisecond

// quota is a token bucket of CPU time.
type quota struct {
	share   float64
	at      time.Time     // time of the last charge
	used    time.Duration // cumulative CPU time at the last charge
	balance time.Duration
}

// charge records the cumulative CPU time, and reports whether any quota remains.
func (q *quota) charge(now time.Time, used time.Duration) bool {
	earned := time.Duration(q.share * float64(now.Sub(q.at)))
	q.balance = min(q.balance+earned-(used-q.used), maxBurst)
	q.at, q.used = now, used
	return q.balance > 0
}
