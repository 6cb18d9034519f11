package client

import (
	"time"

	"github.com/lockd/lockd/internal/protocol/holdorder"
)

// This file keeps one node's wrong clock from changing the times and the order of a merged history.

// maxClockDisagreement is the difference up to which two nodes agree on the time of an event.
const maxClockDisagreement = time.Second

// agreedVersion returns the index of the first version of a record on whose period most versions
// agree, or 0 if there is none. Each version comes from another node.
func agreedVersion[T any](versions []T, periodOf func(*T) Period) int {
	for i := range versions {
		p, votes := periodOf(&versions[i]), 0
		for j := range versions {
			other := periodOf(&versions[j])
			if max(p.From.Sub(other.From).Abs(), p.To.Sub(other.To).Abs()) <= maxClockDisagreement {
				votes++
			}
		}
		if 2*votes > len(versions) {
			return i
		}
	}
	return 0
}

// order describes r as if it ended at the given time. The result is relative to epoch.
func (r *HoldRecord) order(ended, epoch time.Time) holdorder.Hold {
	return holdorder.Hold{
		Name: r.Name, Token: r.Token, Exclusive: r.Mode == ModeExclusive,
		Began: int64(r.Began.Sub(epoch)), Ended: int64(ended.Sub(epoch)), BeganEstimated: r.BeganEstimated,
	}
}

// supersedes reports whether r is a later run than a hold of the same lock with a lower token. Both
// holders have stopped. Of overlapping holds, one that is still retained is the later run.
func (r *HoldRecord) supersedes(earlier *HoldRecord) bool {
	switch {
	case r.Ended.IsZero():
		return true
	case earlier.Ended.IsZero():
		return r.Mode == ModeExclusive || earlier.Mode == ModeExclusive // earlier is from a lagging node
	}
	return holdorder.Compare(earlier.order(earlier.Ended, r.Ended), r.order(r.Ended, r.Ended)) < 0
}
