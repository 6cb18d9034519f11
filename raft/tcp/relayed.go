package tcp

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/lockd/lockd/raft"
)

// A Relayed frame contains a sequence of messages. Each message has a header of relayedHeaderBytes,
// followed by its own frame. The header holds From and To (32 bytes), a shared-entries flag (1
// byte), and the checksum computed by the original sender (4 bytes).
//
// If the flag is set, the frame omits its entries, which equal those of the previous message. A
// leader sends the same entries to most members, so this transmits them only once.
const relayedHeaderBytes = 2*16 + 1 + 4

func relayedBytes(ms []raft.Message) (n int) {
	for i := range ms {
		n += relayedHeaderBytes + frameHeaderBytes + maxFixedBytes
		if a, ok := ms[i].Body.(raft.Append); ok && !sameEntries(ms, i) {
			n += entriesBytes(a.Entries)
		}
	}
	return n
}

// sameEntries reports whether ms[i] has the same entries as ms[i-1].
func sameEntries(ms []raft.Message, i int) bool {
	if i == 0 {
		return false
	}
	a, ok := ms[i].Body.(raft.Append)
	prev, prevOK := ms[i-1].Body.(raft.Append)
	return ok && prevOK && a.SameEntries(prev)
}

func appendRelayed(b []byte, term raft.Term, r raft.Relayed) ([]byte, error) {
	start, ms := len(b), r.Messages
	if len(r.Sums) != len(ms) {
		return b, errors.New("raft/tcp: relayed message has no checksum")
	}
	b = appendUint64s(appendFrameHeader(b, frameRelayed, 0), uint64(term))
	for i := range ms {
		m := ms[i]
		if _, nested := m.Body.(raft.Relayed); nested {
			return b[:start], errors.New("raft/tcp: cannot encode a nested Relayed message")
		}
		sharesEntries := sameEntries(ms, i)
		b = appendUint64s(b, uint64(m.From.Node), m.From.Incarnation, uint64(m.To.Node), m.To.Incarnation)
		b = binary.LittleEndian.AppendUint32(append(b, flagIf(sharesEntries, flag1)), r.Sums[i])
		if a, ok := m.Body.(raft.Append); ok && sharesEntries {
			a.Entries = nil
			m.Body = a
		}
		var err error
		if b, err = appendMessage(b, &m); err != nil {
			return b[:start], err
		}
	}
	binary.LittleEndian.PutUint32(b[start:], uint32(len(b)-start-4))
	return b, nil
}

func decodeRelayed(c *cursor) (raft.Relayed, error) {
	var ms []raft.Message
	var checksums []uint32
	for len(c.b) > 0 {
		from, to := c.peer(), c.peer()
		sharesEntries := c.flags(flag1) != 0
		checksums = append(checksums, c.u32())
		length := int64(c.u32())
		if c.invalid || length < 1 || length > int64(len(c.b)) {
			return raft.Relayed{}, fmt.Errorf("message %d has an invalid length", len(ms))
		}
		f := frame{kind: frameType(c.u8()), body: c.take(int(length) - 1)}
		if f.kind == frameRelayed {
			return raft.Relayed{}, fmt.Errorf("message %d is a nested Relayed", len(ms))
		}
		m, err := decodeMessage(f)
		if err != nil {
			return raft.Relayed{}, fmt.Errorf("message %d: %w", len(ms), err)
		}
		m.From, m.To = from, to
		if sharesEntries {
			if err := shareEntries(&m, ms); err != nil {
				return raft.Relayed{}, fmt.Errorf("message %d: %w", len(ms), err)
			}
		}
		ms = append(ms, m)
	}
	return raft.Relayed{Messages: ms, Sums: checksums}, nil
}

// shareEntries makes m share the entries of the last message in prev.
func shareEntries(m *raft.Message, prev []raft.Message) error {
	a, ok := m.Body.(raft.Append)
	if !ok || len(prev) == 0 || len(a.Entries) > 0 {
		return errors.New("invalid shared-entries flag")
	}
	last, ok := prev[len(prev)-1].Body.(raft.Append)
	if !ok || len(last.Entries) == 0 || last.Prev != a.Prev || last.Entries[len(last.Entries)-1].Term() > m.Term {
		return errors.New("previous message has no matching entries")
	}
	a.Entries = last.Entries
	m.Body = a
	return nil
}
