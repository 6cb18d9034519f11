package netlab

import (
	"encoding/binary"
	"maps"
	"net/netip"
)

// maxFlows limits the number of connections that a link tracks. Additional connections cannot be
// reset.
const maxFlows = 1 << 16

const (
	protocolTCP = 6

	flagFIN = 0x01
	flagSYN = 0x02
	flagRST = 0x04
	flagACK = 0x10
)

// flow identifies one direction of a TCP connection on a link by its ports.
type flow struct{ from, to uint16 }

func (f flow) reverse() flow { return flow{f.to, f.from} }

// flowState holds the sequence numbers of a flow's sender.
type flowState struct {
	next uint32 // sequence number after the last byte sent
	ack  uint32 // last acknowledgment number sent
}

// trackFlow updates the state of a TCP packet's flow. The caller must hold l.mu.
func (l *link) trackFlow(packet []byte) {
	segment := packet[ipHeaderLen(packet):]
	if packet[9] != protocolTCP || len(segment) < 20 {
		return
	}
	f := flow{binary.BigEndian.Uint16(segment), binary.BigEndian.Uint16(segment[2:])}
	flags := segment[13]
	if flags&(flagFIN|flagRST) != 0 {
		delete(l.flows, f)
		return
	}
	p, tracked := l.flows[f]
	if !tracked && len(l.flows) >= maxFlows {
		return
	}
	next := binary.BigEndian.Uint32(segment[4:]) + uint32(max(0, len(segment)-int(segment[12]>>4)*4))
	if flags&flagSYN != 0 {
		next++
	}
	if !tracked || flags&flagSYN != 0 || int32(next-p.next) > 0 {
		p.next = next
	}
	if flags&flagACK != 0 {
		p.ack = binary.BigEndian.Uint32(segment[8:])
	}
	l.flows[f] = p
}

// takeFlows removes and returns the tracked flows.
func (l *link) takeFlows() map[flow]flowState {
	l.mu.Lock()
	defer l.mu.Unlock()
	flows := maps.Clone(l.flows)
	clear(l.flows)
	return flows
}

// resetConnections sends RST segments to both ends of every connection between hosts a and b, and
// counts the connections in the stats of aToB. A receiver accepts an RST only with the exact
// sequence number that it expects (RFC 5961, section 3.2). Each end is therefore sent two segments.
// One has the last acknowledgment number that this end sent. The other has the sequence number that
// follows the last byte sent to this end.
func resetConnections(a, b netip.Addr, aToB, bToA *link) {
	connections := int64(0)
	flowsFromA, flowsFromB := aToB.takeFlows(), bToA.takeFlows()
	for f, p := range flowsFromA {
		q, ok := flowsFromB[f.reverse()]
		if !ok {
			continue
		}
		connections++
		for _, seq := range []uint32{q.ack, p.next} {
			aToB.send(resetSegment(a, b, f, seq))
		}
		for _, seq := range []uint32{p.ack, q.next} {
			bToA.send(resetSegment(b, a, f.reverse(), seq))
		}
	}
	aToB.mu.Lock()
	aToB.stats.Resets += connections
	aToB.mu.Unlock()
}

// resetSegment returns an IP packet that contains a TCP RST segment.
func resetSegment(from, to netip.Addr, f flow, seq uint32) []byte {
	const ip, tcp = 20, 20
	packet := make([]byte, ip+tcp)
	packet[0] = 4<<4 | ip/4
	binary.BigEndian.PutUint16(packet[2:], ip+tcp)
	packet[8], packet[9] = 64, protocolTCP // TTL and protocol
	source, target := from.As4(), to.As4()
	copy(packet[12:], source[:])
	copy(packet[16:], target[:])
	binary.BigEndian.PutUint16(packet[10:], checksum(packet[:ip], 0))

	segment := packet[ip:]
	binary.BigEndian.PutUint16(segment, f.from)
	binary.BigEndian.PutUint16(segment[2:], f.to)
	binary.BigEndian.PutUint32(segment[4:], seq)
	segment[12], segment[13] = tcp/4<<4, flagRST
	// The TCP checksum covers a pseudo-header with the addresses, protocol and length.
	binary.BigEndian.PutUint16(segment[16:], checksum(packet[12:], protocolTCP+tcp))
	return packet
}

// checksum returns the Internet checksum (RFC 1071) of b, whose length must be even.
func checksum(b []byte, sum uint32) uint16 {
	for i := 0; i < len(b); i += 2 {
		sum += uint32(binary.BigEndian.Uint16(b[i:]))
	}
	for sum > 0xffff {
		sum = sum>>16 + sum&0xffff
	}
	return ^uint16(sum)
}
