package tcp

import (
	"encoding/binary"
	"fmt"

	"github.com/lockd/lockd/raft"
)

// Each message is encoded as one frame. The frame body holds the term (8 bytes), one byte of flags
// if the message has boolean fields, and then the remaining fields in struct order, little-endian.
// From and To are not encoded, because the connection determines them.
//
// In the messages below, Session is the leader's replication session with a peer, not a client
// session (see raft.Append). Read is the number that matches a ReadIndex request to its reply.
//
// flag1 and flag2 are the bits of the flags byte for a message's first and second boolean fields.

const (
	flag1 uint8 = 1 << iota
	flag2
)

const (
	// appendHeaderBytes is the encoded size of an Append, excluding its entries.
	appendHeaderBytes = 8 + 8 + 8 + 8 + 8 + 4
	// maxFixedBytes is the largest encoded size of a message without entries, which is the size of
	// an AppendReply.
	maxFixedBytes = 8 + 1 + 5*8
)

// surveyFlags marks a vote frame with term 0 as a Survey, whose words are the term, the step and
// the stamp.
const surveyFlags = flag1 | flag2

func flagIf(b bool, flag uint8) uint8 {
	if b {
		return flag
	}
	return 0
}

// messageBytes returns an upper bound on the size of m's frame.
func messageBytes(m *raft.Message) int {
	n := frameHeaderBytes + maxFixedBytes
	switch b := m.Body.(type) {
	case raft.Append:
		n += entriesBytes(b.Entries)
	case raft.Relayed:
		n += relayedBytes(b.Messages)
	}
	return n
}

func entriesBytes(entries []raft.Entry) (n int) {
	for _, e := range entries {
		n += e.Size()
	}
	return n
}

// appendMessage appends m's frame to b. It returns an error if the message type has no wire
// encoding.
func appendMessage(b []byte, m *raft.Message) ([]byte, error) {
	switch body := m.Body.(type) {
	case raft.Append:
		b = appendAppendHeader(b, m.Term, &body)
		for _, e := range body.Entries {
			b = append(b, e.Bytes()...)
		}
		return b, nil
	case raft.AppendReply:
		b = appendHeaderWithFlags(b, frameAppendReply, 5, m.Term, flagIf(body.OK, flag1)|flagIf(body.Stateless, flag2))
		// Session is the replication session.
		return appendUint64s(b, uint64(body.Session), uint64(body.Match), uint64(body.Prev),
			uint64(body.Hint.Index), uint64(body.Hint.Term)), nil
	case raft.Heartbeat:
		b = appendFrameHeader(b, frameHeartbeat, 3*8)
		return appendUint64s(b, uint64(m.Term), uint64(body.Commit), body.Round), nil
	case raft.HeartbeatReply:
		flags := flagIf(body.Stateless, flag1) | flagIf(body.WantsCommit, flag2)
		b = appendHeaderWithFlags(b, frameHeartbeatReply, 1, m.Term, flags)
		return appendUint64s(b, body.Round), nil
	case raft.Vote:
		b = appendHeaderWithFlags(b, frameVote, 3, m.Term, flagIf(body.Pre, flag1)|flagIf(body.Transfer, flag2))
		return appendUint64s(b, body.Round, uint64(body.Last.Index), uint64(body.Last.Term)), nil
	case raft.Survey:
		b = appendHeaderWithFlags(b, frameVote, 3, 0, surveyFlags)
		return appendUint64s(b, uint64(m.Term), uint64(body.Step), body.Stamp), nil
	case raft.VoteReply:
		b = appendHeaderWithFlags(b, frameVoteReply, 1, m.Term, flagIf(body.Pre, flag1)|flagIf(body.Granted, flag2))
		return appendUint64s(b, body.Round), nil
	case raft.TimeoutNow:
		return appendUint64s(appendFrameHeader(b, frameTimeoutNow, 8), uint64(m.Term)), nil
	case raft.ReadIndex:
		// Read is the request number.
		return appendUint64s(appendFrameHeader(b, frameReadIndex, 2*8), uint64(m.Term), body.Read), nil
	case raft.Relayed:
		return appendRelayed(b, m.Term, body)
	case raft.ReadIndexReply:
		b = appendHeaderWithFlags(b, frameReadIndexReply, 2, m.Term, flagIf(body.OK, flag1))
		return appendUint64s(b, body.Read, uint64(body.Index)), nil // Read is the request number
	}
	return b, fmt.Errorf("raft/tcp: cannot encode message of type %T", m.Body)
}

// appendAppendHeader appends the start of an Append frame to b. The caller must append the entries.
func appendAppendHeader(b []byte, term raft.Term, a *raft.Append) []byte {
	b = appendFrameHeader(b, frameAppend, appendHeaderBytes+entriesBytes(a.Entries))
	// Session is the replication session.
	b = appendUint64s(b, uint64(term), uint64(a.Session), uint64(a.Prev.Index), uint64(a.Prev.Term), uint64(a.Commit))
	return binary.LittleEndian.AppendUint32(b, uint32(len(a.Entries)))
}

// appendHeaderWithFlags appends a frame header, the term and the flags to b. The caller must then
// append the given number of 8-byte words.
func appendHeaderWithFlags(b []byte, kind frameType, words int, term raft.Term, flags uint8) []byte {
	b = appendFrameHeader(b, kind, 8+1+words*8)
	return append(binary.LittleEndian.AppendUint64(b, uint64(term)), flags)
}

func appendUint64s(b []byte, words ...uint64) []byte {
	for _, w := range words {
		b = binary.LittleEndian.AppendUint64(b, w)
	}
	return b
}

// decodeMessage decodes a frame written by appendMessage. The caller sets From and To. The entries
// of an Append share one allocation, which does not alias the read buffer. All errors wrap
// errFrame.
func decodeMessage(f frame) (raft.Message, error) {
	c := cursor{b: f.body}
	m := raft.Message{Term: raft.Term(c.u64())}
	switch f.kind {
	case frameAppend:
		a, err := decodeAppend(&c, m.Term, f.ownsBody)
		if err != nil {
			return raft.Message{}, fmt.Errorf("%w: append: %w", errFrame, err)
		}
		m.Body = a
	case frameAppendReply:
		flags := c.flags(flag1 | flag2)
		m.Body = raft.AppendReply{
			OK: flags&flag1 != 0, Stateless: flags&flag2 != 0, Session: raft.Index(c.u64()), // replication session
			Match: raft.Index(c.u64()), Prev: raft.Index(c.u64()), Hint: c.position(),
		}
	case frameHeartbeat:
		m.Body = raft.Heartbeat{Commit: raft.Index(c.u64()), Round: c.u64()}
	case frameHeartbeatReply:
		flags := c.flags(flag1 | flag2)
		m.Body = raft.HeartbeatReply{Stateless: flags&flag1 != 0, WantsCommit: flags&flag2 != 0, Round: c.u64()}
	case frameVote:
		flags := c.flags(flag1 | flag2)
		if m.Term == 0 && flags == surveyFlags {
			m.Term = raft.Term(c.u64())
			m.Body = raft.Survey{Step: raft.SurveyStep(c.u64()), Stamp: c.u64()}
			break
		}
		m.Body = raft.Vote{Pre: flags&flag1 != 0, Transfer: flags&flag2 != 0, Round: c.u64(), Last: c.position()}
	case frameVoteReply:
		flags := c.flags(flag1 | flag2)
		m.Body = raft.VoteReply{Pre: flags&flag1 != 0, Granted: flags&flag2 != 0, Round: c.u64()}
	case frameTimeoutNow:
		m.Body = raft.TimeoutNow{}
	case frameReadIndex:
		m.Body = raft.ReadIndex{Read: c.u64()} // Read is the request number
	case frameRelayed:
		b, err := decodeRelayed(&c)
		if err != nil {
			return raft.Message{}, fmt.Errorf("%w: relayed: %w", errFrame, err)
		}
		m.Body = b
	case frameReadIndexReply:
		// Read is the request number.
		m.Body = raft.ReadIndexReply{OK: c.flags(flag1)&flag1 != 0, Read: c.u64(), Index: raft.Index(c.u64())}
	default:
		return raft.Message{}, fmt.Errorf("%w: unknown message type %d", errFrame, f.kind)
	}
	if !c.done() {
		return raft.Message{}, fmt.Errorf("%w: malformed %T of %d bytes", errFrame, m.Body, len(f.body))
	}
	return m, nil
}

func (c *cursor) position() raft.Position {
	return raft.Position{Index: raft.Index(c.u64()), Term: raft.Term(c.u64())}
}

func (c *cursor) peer() raft.PeerID {
	return raft.PeerID{Node: raft.NodeID(c.u64()), Incarnation: c.u64()}
}

// decodeAppend decodes an Append and checks that its entries follow Prev without gaps, and that
// their terms neither decrease nor exceed the message's term. Unless ownsBody is true, it copies
// the entries out of the read buffer.
func decodeAppend(c *cursor, term raft.Term, ownsBody bool) (raft.Append, error) {
	// Session is the replication session.
	a := raft.Append{Session: raft.Index(c.u64()), Prev: c.position(), Commit: raft.Index(c.u64())}
	count := c.u32()
	if c.invalid || int64(count) > int64(len(c.b)/raft.EntryHeaderBytes) {
		return raft.Append{}, fmt.Errorf("entry count %d is too large for the remaining %d bytes", count, len(c.b))
	}
	if count == 0 {
		return a, nil
	}
	b := c.b
	if !ownsBody {
		b = append(make([]byte, 0, len(b)), b...)
	}
	a.Entries = make([]raft.Entry, count)
	last := a.Prev
	for i := range a.Entries {
		e, rest, err := raft.ParseEntry(b)
		if err != nil {
			return raft.Append{}, fmt.Errorf("entry %d of %d: %w", i+1, count, err)
		}
		if e.Index() != last.Index+1 || e.Term() < last.Term || e.Term() > term {
			return raft.Append{}, fmt.Errorf("entry %d of %d at %v cannot follow %v in term %d",
				i+1, count, e.Position(), last, term)
		}
		a.Entries[i] = e
		last = e.Position()
		b = rest
	}
	c.b = c.b[len(c.b)-len(b):]
	return a, nil
}
