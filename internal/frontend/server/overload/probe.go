package overload

import "time"

const (
	// probeTarget is a target that no commit meets, so every gate lowers its limit to the minimum.
	probeTarget = time.Nanosecond

	// maxProbeCommits limits the duration of a probe, in commits like the one that started it. The
	// load may never become light, because the gates delay only acquisitions.
	maxProbeCommits = 4

	// probeSpacing is the minimum time between two probes, in commits like the one that ended the
	// first. A probe wastes about four such commits.
	probeSpacing = 50
)

// A probe empties the queue of commits, so that a high base latency can be measured again. A
// lasting overload leaves no other chance for that. If it began with a disk stall, the target would
// allow a queue as long as that stall until the overload ends.
type probe struct {
	deadline  time.Time // zero unless a probe is active
	notBefore time.Time // earliest start of the next probe
}

func (p *probe) isActive() bool { return !p.deadline.IsZero() }

// observe starts or ends a probe after a commit.
func (p *probe) observe(now time.Time, latency time.Duration, isLight, isNeeded bool) {
	if p.isActive() {
		if isLight || now.After(p.deadline) {
			*p = probe{notBefore: now.Add(probeSpacing * latency)}
		}
		return
	}
	if isNeeded && !now.Before(p.notBefore) {
		p.deadline = now.Add(maxProbeCommits * latency)
	}
}
