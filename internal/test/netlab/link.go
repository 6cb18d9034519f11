package netlab

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

const (
	// maxReorderDelay is the longest time for which a reordered packet is held back.
	maxReorderDelay = 20 * time.Millisecond
	// maxBacklog limits the queuing delay on a link with a Rate, like a router's buffer.
	maxBacklog = 500 * time.Millisecond
	// maxQueuedBytes limits the size of a link's queue.
	maxQueuedBytes = 4 << 20
)

// Link configures the faults of one direction between two hosts. The zero value delivers every
// packet immediately.
type Link struct {
	Delay     time.Duration // latency added to each packet
	Jitter    time.Duration // maximum random extra latency; preserves order
	Loss      float64       // probability that a packet is dropped
	Duplicate float64       // probability that a packet is delivered twice
	Reorder   float64       // probability that a packet is held back for up to 20 ms
	// Corrupt is the probability that one bit of the IP payload is flipped. The TCP or UDP checksum
	// detects that.
	Corrupt float64
	// Rate is the bandwidth in bytes per second; 0 means unlimited. Packets that would be queued
	// for more than 500 ms are dropped.
	Rate int64
	Cut  bool // drops all packets, including those in flight
}

// Stats holds the packet counters of one or more links.
type Stats struct {
	Passed, Bytes int64 // packets and bytes sent to the destination
	Cut           int64 // dropped because the link was cut
	Lost          int64 // dropped because of Link.Loss
	Overflowed    int64 // dropped because the queue was full
	WriteErrors   int64 // rejected by the destination's device
	Duplicated    int64
	Reordered     int64
	Corrupted     int64
	Delayed       int64 // queued before delivery
	Resets        int64 // TCP connections terminated by Lab.Reset
}

func (s *Stats) add(o Stats) {
	s.Passed += o.Passed
	s.Bytes += o.Bytes
	s.Cut += o.Cut
	s.Lost += o.Lost
	s.Overflowed += o.Overflowed
	s.WriteErrors += o.WriteErrors
	s.Duplicated += o.Duplicated
	s.Reordered += o.Reordered
	s.Corrupted += o.Corrupted
	s.Delayed += o.Delayed
	s.Resets += o.Resets
}

// link is the state of one direction between two hosts.
type link struct {
	write func(packet []byte) error // writes to the destination's device
	wake  chan struct{}             // notifies run that the queue has a new head

	mu           sync.Mutex // guards the fields below
	config       Link
	rng          *rand.Rand
	stats        Stats
	queue        []queuedPacket // sorted by delivery time
	queuedBytes  int            // total size of the packets in queue
	busyUntil    time.Time      // when all earlier packets will have been sent at Rate
	lastDelivery time.Time      // delivery time of the last in-order packet
	flows        map[flow]flowState
}

// queuedPacket is a packet in flight.
type queuedPacket struct {
	deliverAt time.Time
	packet    []byte
}

func newLink(rng *rand.Rand, write func([]byte) error) *link {
	return &link{write: write, wake: make(chan struct{}, 1), rng: rng, flows: map[flow]flowState{}}
}

func (l *link) update(change func(*Link)) {
	l.mu.Lock()
	defer l.mu.Unlock()
	change(&l.config)
	l.busyUntil, l.lastDelivery = time.Time{}, time.Time{} // new packets do not wait for earlier ones
}

func (l *link) readStats() Stats {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.stats
}

// forward handles a packet from the source host. It may modify the packet, but does not retain it.
func (l *link) forward(packet []byte, now time.Time) {
	for range l.applyFaults(packet, now) {
		l.send(packet)
	}
}

// applyFaults applies the link's faults to a packet and returns the number of copies to send
// immediately. Other copies are dropped or queued.
func (l *link) applyFaults(packet []byte, now time.Time) (immediate int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.trackFlow(packet)
	switch {
	case l.config.Cut:
		l.stats.Cut++
		return 0
	case l.chance(l.config.Loss):
		l.stats.Lost++
		return 0
	}
	if l.chance(l.config.Corrupt) && l.corrupt(packet) {
		l.stats.Corrupted++
	}
	copies := 1
	if l.chance(l.config.Duplicate) {
		l.stats.Duplicated++
		copies++
	}
	for range copies {
		deliverAt, ok := l.schedule(len(packet), now)
		switch {
		case !ok:
			l.stats.Overflowed++
		case deliverAt.After(now):
			l.stats.Delayed++
			l.enqueue(queuedPacket{deliverAt, slices.Clone(packet)})
		default:
			l.countDelivered(packet)
			immediate++
		}
	}
	return immediate
}

func (l *link) chance(p float64) bool { return p > 0 && l.rng.Float64() < p }

// corrupt flips a random bit of the IP payload. It returns false if the payload is empty.
func (l *link) corrupt(packet []byte) bool {
	header := ipHeaderLen(packet)
	if len(packet) <= header {
		return false
	}
	packet[header+l.rng.IntN(len(packet)-header)] ^= 1 << l.rng.IntN(8)
	return true
}

// schedule returns the delivery time of a packet, or false if the queue is full.
func (l *link) schedule(size int, now time.Time) (time.Time, bool) {
	if l.queuedBytes+size > maxQueuedBytes {
		return now, false
	}
	deliverAt := now
	if l.config.Rate > 0 {
		if l.busyUntil.Before(now) {
			l.busyUntil = now
		}
		if l.busyUntil.Sub(now) > maxBacklog {
			return now, false
		}
		l.busyUntil = l.busyUntil.Add(time.Duration(float64(size) / float64(l.config.Rate) * float64(time.Second)))
		deliverAt = l.busyUntil
	}
	deliverAt = deliverAt.Add(l.config.Delay)
	if l.config.Jitter > 0 {
		deliverAt = deliverAt.Add(time.Duration(l.rng.Int64N(int64(l.config.Jitter))))
	}
	if l.chance(l.config.Reorder) {
		l.stats.Reordered++
		return deliverAt.Add(time.Duration(1 + l.rng.Int64N(int64(maxReorderDelay)))), true
	}
	if deliverAt.Before(l.lastDelivery) {
		deliverAt = l.lastDelivery
	}
	l.lastDelivery = deliverAt
	return deliverAt, true
}

// enqueue inserts a packet after all packets with the same or an earlier delivery time.
func (l *link) enqueue(p queuedPacket) {
	i := len(l.queue)
	for i > 0 && l.queue[i-1].deliverAt.After(p.deliverAt) {
		i--
	}
	l.queue = slices.Insert(l.queue, i, p)
	l.queuedBytes += len(p.packet)
	if i > 0 {
		return
	}
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

func (l *link) countDelivered(packet []byte) {
	l.stats.Passed++
	l.stats.Bytes += int64(len(packet))
}

func (l *link) send(packet []byte) {
	if err := l.write(packet); err != nil {
		l.mu.Lock()
		l.stats.WriteErrors++
		l.mu.Unlock()
	}
}

// run delivers queued packets until closed is closed.
func (l *link) run(closed <-chan struct{}) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for {
		packet, next := l.dequeue(time.Now())
		if packet != nil {
			l.send(packet)
			continue
		}
		timer.Reset(next)
		select {
		case <-timer.C:
		case <-l.wake:
		case <-closed:
			return
		}
	}
}

// dequeue removes and returns the next packet that is due. If there is none, it returns the time to
// wait before the next call.
func (l *link) dequeue(now time.Time) (packet []byte, next time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for len(l.queue) > 0 {
		first := l.queue[0]
		if wait := first.deliverAt.Sub(now); wait > 0 {
			return nil, wait
		}
		l.queue[0].packet = nil
		l.queue = l.queue[1:]
		l.queuedBytes -= len(first.packet)
		if !l.config.Cut {
			l.countDelivered(first.packet)
			return first.packet, 0
		}
		l.stats.Cut++
	}
	l.queue = nil
	return nil, time.Hour
}

// ipHeaderLen returns the length of a packet's IP header in bytes.
func ipHeaderLen(packet []byte) int { return int(packet[0]&0x0f) * 4 }

// isIPv4 reports whether a packet has a complete IPv4 header with valid lengths.
func isIPv4(packet []byte) bool {
	return len(packet) >= 20 && packet[0]>>4 == 4 && ipHeaderLen(packet) >= 20 && ipHeaderLen(packet) <= len(packet) &&
		int(binary.BigEndian.Uint16(packet[2:])) <= len(packet)
}
