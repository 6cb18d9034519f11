package netlab

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
)

// newPacket returns an IPv4 packet whose payload starts with the number n.
func newPacket(n, size int) []byte {
	p := make([]byte, max(size, 24))
	p[0] = 4<<4 | 5
	binary.BigEndian.PutUint16(p[2:], uint16(len(p)))
	binary.BigEndian.PutUint32(p[20:], uint32(n))
	return p
}

func packetNumber(p []byte) int { return int(binary.BigEndian.Uint32(p[20:])) }

// testLink drives a link synchronously on fake time.
type testLink struct {
	*link
	now       time.Time
	delivered []int
}

func newTestLink(seed uint64, config Link) *testLink {
	l := &testLink{now: time.Unix(1000, 0)}
	l.link = newLink(rand.New(rand.NewPCG(seed, 1)), func(p []byte) error {
		l.delivered = append(l.delivered, packetNumber(p))
		return nil
	})
	l.config = config
	return l
}

// advance advances the time by d and delivers the packets that are due.
func (l *testLink) advance(d time.Duration) {
	l.now = l.now.Add(d)
	for {
		p, _ := l.dequeue(l.now)
		if p == nil {
			return
		}
		l.send(p)
	}
}

func (l *testLink) forwardPackets(n int) {
	for i := range n {
		l.forward(newPacket(i, 0), l.now)
	}
}

func TestLinkDeliversImmediately(t *testing.T) {
	tier.Full(t)
	l := newTestLink(1, Link{})
	l.forwardPackets(3)
	if !slices.Equal(l.delivered, []int{0, 1, 2}) || l.stats.Passed != 3 || l.stats.Bytes != 72 {
		t.Fatalf("delivered %v with stats %+v, want [0 1 2] and 72 bytes", l.delivered, l.stats)
	}
}

func TestLinkDelays(t *testing.T) {
	tier.Full(t)
	l := newTestLink(1, Link{Delay: time.Second})
	l.forwardPackets(2)
	l.advance(time.Second - 1)
	if len(l.delivered) > 0 {
		t.Fatalf("delivered %v before the delay elapsed", l.delivered)
	}
	l.advance(1)
	if len(l.delivered) != 2 || l.stats.Delayed != 2 {
		t.Fatalf("delivered %v with stats %+v, want 2 delayed packets", l.delivered, l.stats)
	}
}

func TestLinkReportsNextDelivery(t *testing.T) {
	tier.Full(t)
	l := newTestLink(1, Link{Delay: time.Second})
	l.forwardPackets(1)
	select {
	case <-l.wake:
	default:
		t.Fatal("queuing a packet did not signal the wake channel")
	}
	if p, next := l.dequeue(l.now); p != nil || next != time.Second {
		t.Fatalf("dequeue() = %v, %v; want nil, 1s", p, next)
	}
}

func TestJitterPreservesOrder(t *testing.T) {
	tier.Full(t)
	l := newTestLink(1, Link{Jitter: time.Second})
	for i := range 100 {
		l.forward(newPacket(i, 0), l.now)
		l.advance(time.Millisecond)
	}
	early := len(l.delivered)
	l.advance(time.Second)
	if len(l.delivered) != 100 || early > 50 || !slices.IsSorted(l.delivered) {
		t.Fatalf("delivered %d packets early and %v in total, want at most 50 early and 100 in order",
			early, l.delivered)
	}
}

func TestReorderedPacketsAreDelivered(t *testing.T) {
	tier.Full(t)
	l := newTestLink(1, Link{Reorder: 0.1})
	l.forwardPackets(100)
	l.advance(maxReorderDelay)
	held := int(l.stats.Reordered)
	if held < 3 || held > 25 || len(l.delivered) != 100 || slices.IsSorted(l.delivered) {
		t.Fatalf("reordered %d packets and delivered %v, want 3 to 25 of 100 reordered", held, l.delivered)
	}
	if rest := l.delivered[:100-held]; !slices.IsSorted(rest) {
		t.Fatalf("packets that were not held back are out of order: %v", rest)
	}
}

func TestRateSpacesPackets(t *testing.T) {
	tier.Full(t)
	l := newTestLink(1, Link{Rate: 1000})
	for i := range 4 {
		l.forward(newPacket(i, 100), l.now) // 100 ms each
	}
	for i := range 4 {
		l.advance(100 * time.Millisecond)
		if len(l.delivered) != i+1 {
			t.Fatalf("delivered %v after %d00 ms, want one packet per 100 ms", l.delivered, i+1)
		}
	}
	l.forwardPackets(100) // 2.4s of traffic, which exceeds maxBacklog
	if l.stats.Overflowed == 0 || l.stats.Overflowed+int64(len(l.queue)) != 100 {
		t.Fatalf("queued %d packets with stats %+v, want the rest of 100 to overflow", len(l.queue), l.stats)
	}
}

func TestQueueIsBounded(t *testing.T) {
	tier.Full(t)
	l := newTestLink(1, Link{Delay: time.Hour})
	const size = 8192
	for i := range maxQueuedBytes/size + 7 {
		l.forward(newPacket(i, size), l.now)
	}
	if l.stats.Overflowed != 7 || l.queuedBytes != maxQueuedBytes {
		t.Fatalf("queued %d bytes with stats %+v, want a full queue and 7 overflows", l.queuedBytes, l.stats)
	}
	l.advance(time.Hour)
	if l.queuedBytes != 0 || l.queue != nil {
		t.Fatalf("%d bytes are still queued, want 0", l.queuedBytes)
	}
}

func TestCutDropsPacketsInFlight(t *testing.T) {
	tier.Full(t)
	l := newTestLink(1, Link{Delay: time.Second})
	l.forwardPackets(3)
	l.update(func(c *Link) { c.Cut = true })
	l.advance(time.Second)
	l.forwardPackets(1)
	if len(l.delivered) != 0 || l.stats.Cut != 4 {
		t.Fatalf("delivered %v with stats %+v, want all 4 packets cut", l.delivered, l.stats)
	}
}

func TestHealedLinkBypassesQueue(t *testing.T) {
	tier.Full(t)
	l := newTestLink(1, Link{Delay: time.Hour})
	l.forwardPackets(1)
	l.update(func(c *Link) { *c = Link{} })
	l.forward(newPacket(1, 0), l.now)
	if !slices.Equal(l.delivered, []int{1}) {
		t.Fatalf("delivered %v, want [1]", l.delivered)
	}
}

func TestCorruptFlipsOnePayloadBit(t *testing.T) {
	tier.Full(t)
	l := newTestLink(1, Link{Corrupt: 1}).link
	for range 100 {
		original := newPacket(7, 40)
		corrupted := slices.Clone(original)
		l.write = func([]byte) error { return nil }
		l.forward(corrupted, time.Unix(1000, 0))
		flipped := 0
		for i := range original {
			for x := original[i] ^ corrupted[i]; x != 0; x &= x - 1 {
				flipped++
			}
		}
		if flipped != 1 || !bytes.Equal(original[:20], corrupted[:20]) {
			t.Fatalf("flipped %d bits in %x, want 1 bit in the payload", flipped, corrupted)
		}
	}
	if l.stats.Corrupted != 100 {
		t.Fatalf("got stats %+v, want 100 corrupted packets", l.stats)
	}
}

// TestSameSeedSameFaults checks that the seed determines which packets are affected.
func TestSameSeedSameFaults(t *testing.T) {
	tier.Full(t)
	run := func(seed uint64) *testLink {
		l := newTestLink(seed, Link{Loss: 0.2, Duplicate: 0.2, Reorder: 0.2, Jitter: time.Second})
		for i := range 200 {
			l.forward(newPacket(i, 0), l.now)
			l.advance(10 * time.Millisecond)
		}
		l.advance(2 * time.Second)
		return l
	}
	a, b, c := run(1), run(1), run(2)
	if !slices.Equal(a.delivered, b.delivered) || a.stats != b.stats {
		t.Errorf("runs with the same seed differ: %v and %v", a.delivered, b.delivered)
	}
	if slices.Equal(a.delivered, c.delivered) {
		t.Error("runs with different seeds are identical")
	}
}

// TestMalformedPackets checks that malformed packets are ignored and do not cause a panic.
func TestMalformedPackets(t *testing.T) {
	tier.Full(t)
	longHeader, shortHeader := newPacket(1, 24), newPacket(1, 24)
	longHeader[0], shortHeader[0] = 4<<4|15, 4<<4|1
	badLength := newPacket(1, 24)
	binary.BigEndian.PutUint16(badLength[2:], 2000)
	ipv6 := newPacket(1, 24)
	ipv6[0] = 6 << 4
	for _, p := range [][]byte{nil, {0x45}, newPacket(1, 24)[:19], longHeader, shortHeader, badLength, ipv6} {
		if isIPv4(p) {
			t.Errorf("isIPv4(%x) = true, want false", p)
		}
	}
	tcp := newPacket(1, 24)
	tcp[9] = protocolTCP
	l := newTestLink(1, Link{})
	l.forward(tcp, l.now)
	if len(l.flows) != 0 {
		t.Error("a truncated TCP segment was tracked as a flow")
	}
}
