package overload

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	// minDelay and maxDelay bound the latency that acquisitions may add to a commit. Between them,
	// that delay is twice the base latency, because a commit also waits for the previous sync. A
	// node at its CPU limit pauses for about 100 ms. If such pauses lowered the limits, the batches
	// would shrink, and each entry would cost more.
	minDelay = 200 * time.Millisecond
	maxDelay = 2 * time.Second

	// slowBase is the base latency from which the delay exceeds minDelay.
	slowBase = minDelay / 2

	// peakMemory is how long a base latency above slowBase determines the target. Otherwise, an
	// uneven disk would count as overloaded whenever a slow sync follows a fast one.
	peakMemory = 5 * time.Second

	// settleTime is the time after a commit under load until the load can count as light. Disks
	// write different batches, so even a small commit may have waited for a large write.
	settleTime = 10 * time.Millisecond

	// lightLoad is the number of commands that are too few to make a cluster slow.
	lightLoad = 16
)

// Load is the leader's measurement of one commit. The zero value means that there is none.
type Load struct {
	Latency time.Duration // time from the proposal to its result
	Target  time.Duration // latency above which the cluster is overloaded
	Share   uint32        // acquisitions in progress that each node may claim; 0 under light load
}

// Base returns the latency that the commit would have had without a queue.
func (l Load) Base() time.Duration {
	if l.Target == probeTarget {
		return l.Latency
	}
	return min(l.Latency, l.Target-minDelay, max(l.Target/3, l.Target-maxDelay))
}

func targetFor(base time.Duration) time.Duration { return base + min(max(2*base, minDelay), maxDelay) }

// A Meter measures the commits of a leader. The zero value is ready for concurrent use.
//
// A slow disk or network is not an overload, so the target depends on the base latency of a commit
// without a queue. The voters measure their disks and links for that, because under a constant load
// the commits of a cluster that slows down look like those of a growing queue. Commits under light
// load show any other delay. All gates use the leader's estimate. With estimates of their own, the
// node with the highest would starve the others.
type Meter struct {
	// SyncTime, if not nil, returns the time that the leader's disk currently takes for a write.
	SyncTime func() time.Duration

	applied atomic.Uint64
	nodes   atomic.Uint64

	mu     sync.Mutex    // guards the fields below
	base   time.Duration // lowest latency since the latest light load; 0 until the first commit
	peak   time.Duration // highest recent base
	peakAt time.Time
	busyAt time.Time // end of the latest commit that was not under light load
	probe  probe
	quorum quorum
}

// SetNodes sets the number of nodes in the cluster, each of which has its own [Gate].
func (m *Meter) SetNodes(n int) { m.nodes.Store(uint64(n)) }

// SetVoters sets the number of voters, and discards their reports.
func (m *Meter) SetVoters(n int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.quorum = quorum{voters: n}
}

// ReportWriteTime records the time that another voter currently takes to sync an entry.
func (m *Meter) ReportWriteTime(node uint64, writeTime time.Duration, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.quorum.recordSync(node, writeTime, now)
}

// ReportRoundTrip records the latency of the link on which another node receives its entries.
func (m *Meter) ReportRoundTrip(node uint64, roundTrip time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.quorum.recordRoundTrip(node, roundTrip)
}

// RecordApplied counts an applied acquisition or release from any node. Renewals do not count,
// because no limit reduces them.
func (m *Meter) RecordApplied() { m.applied.Add(1) }

// Mark starts the measurement of a commit.
func (m *Meter) Mark() uint64 { return m.applied.Load() }

// Measure ends the measurement of a commit.
func (m *Meter) Measure(mark uint64, start, end time.Time) Load {
	load := Load{Latency: max(end.Sub(start), 1)}
	// Every other entry is a release. Half of the acquisitions are divided equally, so that a flood
	// on one node leaves room for the others. The load is light if every gate is at its minimum.
	applied := m.applied.Load() - mark
	if share := applied / (4 * max(m.nodes.Load(), 1)); applied > lightLoad && share >= minLimit {
		load.Share = uint32(share)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if load.Share > 0 {
		m.busyAt = end
	}
	isLight := start.Sub(m.busyAt) >= settleTime
	if isLight || m.base == 0 || load.Latency < m.base {
		m.base = load.Latency
	}
	var syncTime time.Duration
	if m.SyncTime != nil {
		syncTime = m.SyncTime()
	}
	writeTime := m.quorum.writeTime(syncTime)
	m.updatePeakLocked(end, max(m.base, writeTime))
	load.Target = targetFor(m.peak)
	// A slow cluster without a queue needs no probe, and neither does a base that writes explain.
	needsProbe := load.Latency > load.Target && m.base > max(slowBase, 2*writeTime)
	m.probe.observe(end, load.Latency, isLight, needsProbe)
	if m.probe.isActive() {
		load.Target = probeTarget
	}
	return load
}

// updatePeakLocked records a base latency. A high peak stays valid while similar latencies recur.
func (m *Meter) updatePeakLocked(now time.Time, base time.Duration) {
	if m.probe.isActive() || m.peak < slowBase || now.Sub(m.peakAt) > peakMemory {
		m.peak, m.peakAt = base, now
	} else if base >= m.peak*3/4 {
		m.peak, m.peakAt = max(m.peak, base), now
	}
}
