package raft

import (
	"encoding/binary"
	"hash/crc32"
)

// Message is a message between two Cores. A transport may drop, duplicate, delay and reorder
// messages. It must not modify them, forge From, or deliver them to another cluster.
type Message struct {
	From, To PeerID
	// Term is the sender's term. In a PreVote and in the reply that grants it, Term is the term of
	// the proposed election.
	Term Term
	Body Body
}

// Body is the payload of a Message. Only the types in this package implement it.
type Body interface{ body() }

// Append requests that a follower append Entries after Prev (AppendEntries; Raft, section 5.3).
type Append struct {
	// Session identifies the leader's replication session with this peer. It is the index of the
	// configuration entry that added the peer, and is unrelated to client sessions. The leader
	// ignores replies from other sessions, because they may describe a different log.
	Session Index
	Prev    Position
	Entries []Entry
	Commit  Index
}

// SameEntries reports whether a and b share the same nonempty slice of entries. This is the case
// when a leader sends to several peers with the same progress.
func (a Append) SameEntries(b Append) bool {
	return len(a.Entries) > 0 && len(a.Entries) == len(b.Entries) && &a.Entries[0] == &b.Entries[0]
}

// AppendReply is the reply to an Append or to a completely received snapshot. It is also used to
// reject messages from the leader of an earlier term.
type AppendReply struct {
	// Session is the replication session of the message being acknowledged; see Append.Session.
	Session Index
	// If OK is true, the sender's log is durable and matches the leader's log up to Match.
	OK    bool
	Match Index
	// If OK is false, the sender's log does not contain the position Append.Prev. Prev is the index
	// of that position, and Hint is the last position that may match the leader's log.
	Prev Index
	Hint Position
	// Stateless reports that the sender's state machine has lost its state and is waiting for a
	// snapshot.
	Stateless bool
}

// Heartbeat asserts leadership and keeps followers from campaigning. It carries no log position,
// because it can overtake Appends and would then be rejected.
type Heartbeat struct {
	// Commit is the commit index, limited to the entries that the peer has acknowledged in this
	// replication session.
	Commit Index
	// Round is the number of the heartbeat round, which increases within a term. If it is zero, the
	// peer does not reply.
	Round uint64
}

// HeartbeatReply acknowledges a heartbeat round. It does not acknowledge any entries.
type HeartbeatReply struct {
	Round uint64
	// Stateless has the same meaning as in AppendReply. It lets a leader that sends no Appends
	// detect that the peer needs a snapshot.
	Stateless bool
	// WantsCommit requests the commit index at once. An AppendReply does not carry it, because that
	// reply waits for the disk, and could arrive after a newer value.
	WantsCommit bool
}

// Vote requests a vote (RequestVote). If Pre is set, it is a PreVote, which only checks whether the
// vote would be granted (thesis, section 9.6).
type Vote struct {
	Pre bool
	// Round identifies the campaign, so that the sender can ignore replies to earlier ones.
	Round uint64
	Last  Position
	// Transfer reports that the current leader requested this election.
	Transfer bool
}

// VoteReply is the reply to the Vote with the same Round.
type VoteReply struct {
	Pre     bool
	Round   uint64
	Granted bool
}

// Install notifies a follower that the snapshot described by Mark has been received and staged. The
// receiving node creates this message when the stream ends. It is never sent over the network.
type Install struct {
	// Session is the replication session in which the snapshot was sent; see Append.Session.
	Session Index
	Mark    SnapshotMeta
}

// TimeoutNow makes a follower campaign immediately, to transfer leadership (thesis, section 3.10).
type TimeoutNow struct{}

// Survey is a message of the exchange by which a stalled leader determines whether the other voters
// could replace it. Its Message.Term is always the term of that leader. If a Transport drops all
// surveys, a stalled leader never yields.
type Survey struct {
	Step SurveyStep
	// Stamp is the time at which the survey started, in nanoseconds on the leader's clock.
	Stamp uint64
}

// SurveyStep is the meaning of a Survey message. Unknown steps are ignored.
type SurveyStep uint64

// These are the steps of a survey. Their values are part of the wire protocol.
const (
	// SurveyStart is sent by the leader. The follower tests its disk, and sends SurveyWrite to the
	// other voters.
	SurveyStart SurveyStep = iota + 1
	// SurveyAccepted is the immediate reply to SurveyStart. A leader needs no such reply.
	SurveyAccepted
	// SurveyWrite requests a test of the receiver's disk.
	SurveyWrite
	// SurveyWritten is the reply to SurveyStart or SurveyWrite once a new write is durable.
	SurveyWritten
	// SurveyPassed reports to the leader that the follower could lead, and that it forms a quorum
	// with the voters from which it has received SurveyWritten.
	SurveyPassed
)

// ReadIndex requests a read index from the leader (thesis, section 6.4). Read is a request number
// that the sender chooses.
type ReadIndex struct{ Read uint64 }

// ReadIndexReply is the reply to a ReadIndex. A state machine that has applied Index reflects all
// entries that were committed when the request arrived. OK is false if the sender is not the leader
// or cannot serve reads yet.
type ReadIndexReply struct {
	// Read is the request number from the ReadIndex.
	Read  uint64
	OK    bool
	Index Index
}

// Relayed carries unmodified messages via a third node. Transports wrap and unwrap it (see package
// raft/relay), so a Core never receives one. Either all of its Messages are urgent or none are.
type Relayed struct {
	Messages []Message
	// Sums holds the checksum of each message, computed by the original sender with
	// Message.Checksum. The receiver verifies it to detect corruption in the relay's memory.
	Sums []uint32
}

// NewRelayed wraps messages from this node, with their checksums, for delivery via a relay.
func NewRelayed(ms ...Message) Relayed {
	b := Relayed{Messages: ms, Sums: make([]uint32, len(ms))}
	for i, m := range ms {
		b.Sums[i] = m.Checksum()
	}
	return b
}

// Checksum returns the checksum of a message that can be relayed. It covers the log positions of
// the entries but not their contents, which have their own checksums.
func (m Message) Checksum() uint32 {
	flags := func(list ...bool) (f uint64) {
		for i, set := range list {
			if set {
				f |= 1 << i
			}
		}
		return f
	}
	words := append(make([]uint64, 0, 16),
		uint64(m.From.Node), m.From.Incarnation, uint64(m.To.Node), m.To.Incarnation, uint64(m.Term))
	switch b := m.Body.(type) {
	case Append:
		words = append(words, 1, uint64(b.Session), uint64(b.Prev.Index), uint64(b.Prev.Term),
			uint64(b.Commit), uint64(len(b.Entries)))
		if n := len(b.Entries); n > 0 {
			words = append(words, uint64(b.Entries[n-1].Index()), uint64(b.Entries[n-1].Term()))
		}
	case AppendReply:
		words = append(words, 2, uint64(b.Session), flags(b.OK, b.Stateless), uint64(b.Match),
			uint64(b.Prev), uint64(b.Hint.Index), uint64(b.Hint.Term))
	case Heartbeat:
		words = append(words, 3, uint64(b.Commit), b.Round)
	case HeartbeatReply:
		words = append(words, 4, b.Round, flags(b.Stateless, b.WantsCommit))
	}
	bytes := make([]byte, 0, 16*8)
	for _, w := range words {
		bytes = binary.LittleEndian.AppendUint64(bytes, w)
	}
	return crc32.Checksum(bytes, castagnoli)
}

func (Append) body()         {}
func (AppendReply) body()    {}
func (Heartbeat) body()      {}
func (HeartbeatReply) body() {}
func (Vote) body()           {}
func (VoteReply) body()      {}
func (Install) body()        {}
func (TimeoutNow) body()     {}
func (Survey) body()         {}
func (ReadIndex) body()      {}
func (ReadIndexReply) body() {}
func (Relayed) body()        {}

// Urgent reports whether m should overtake log traffic in a transport's queue. Appends and their
// replies are not urgent: they make up most of the traffic and may be dropped first.
func (m Message) Urgent() bool {
	switch b := m.Body.(type) {
	case Append, AppendReply:
		return false
	case Relayed:
		return len(b.Messages) == 0 || b.Messages[0].Urgent()
	}
	return true
}
