package rafttest

import (
	"fmt"
	"strings"
	"time"

	"github.com/lockd/lockd/raft"
)

// trace holds the most recent events in a ring buffer, and a hash of all events.
type trace struct {
	hash uint64
	ring []traceEvent
	next int
}

// traceEvent is one line of a trace. It is formatted only when the trace is read.
type traceEvent struct {
	at     time.Duration
	node   *Node
	action string
	args   any
}

func newTrace(n int) trace { return trace{ring: make([]traceEvent, 0, n)} }

func (t *trace) record(at time.Duration, n *Node, action string, args any) {
	line := traceEvent{at, n, action, args}
	if len(t.ring) < cap(t.ring) {
		t.ring = append(t.ring, line)
		return
	}
	if len(t.ring) == 0 {
		return
	}
	t.ring[t.next] = line
	t.next = (t.next + 1) % len(t.ring)
}

// mix adds values to the hash.
func (t *trace) mix(values ...uint64) {
	for _, v := range values {
		t.hash = mix(t.hash, v)
	}
}

func mix(h, v uint64) uint64 {
	h = (h ^ v) * 0x9e3779b97f4a7c15
	return h ^ h>>32
}

func hashString(s string) uint64 {
	h := uint64(14695981039346656037)
	for i := range len(s) {
		h = (h ^ uint64(s[i])) * 1099511628211
	}
	return h
}

// mixMessage adds the identifying fields of m to the hash.
func (t *trace) mixMessage(m raft.Message) {
	t.mix(uint64(m.From.Node)<<32|uint64(m.To.Node), uint64(m.Term))
	switch b := m.Body.(type) {
	case raft.Append:
		t.mix(1, uint64(b.Prev.Index), uint64(b.Prev.Term), uint64(len(b.Entries)), uint64(b.Commit))
	case raft.AppendReply:
		t.mix(2, uint64(b.Match), uint64(b.Prev), uint64(b.Hint.Index))
	case raft.Heartbeat:
		t.mix(3, uint64(b.Commit), b.Round)
	case raft.HeartbeatReply:
		t.mix(4, b.Round)
	case raft.Vote:
		t.mix(5, b.Round, uint64(b.Last.Index), uint64(b.Last.Term))
	case raft.VoteReply:
		t.mix(6, b.Round)
	case raft.ReadIndex:
		t.mix(7, b.Read)
	case raft.ReadIndexReply:
		t.mix(8, b.Read, uint64(b.Index))
	case raft.Relayed:
		for _, inner := range b.Messages {
			t.mixMessage(inner)
		}
	}
}

func (t *trace) lines() []string {
	lines := make([]string, 0, len(t.ring))
	for i := range t.ring {
		l := t.ring[(t.next+i)%len(t.ring)]
		source := "world"
		if l.node != nil {
			source = l.node.String()
		}
		text := ""
		switch a := l.args.(type) {
		case nil:
		case raft.Message:
			text = " " + formatTraceMessage(a)
		case string:
			text = " " + a
		case fmt.Stringer:
			text = " " + a.String()
		default:
			text = fmt.Sprintf(" %+v", a)
		}
		lines = append(lines, fmt.Sprintf("%12v  %-6s %s%s", l.at, source, l.action, text))
	}
	return lines
}

func formatTraceMessage(m raft.Message) string {
	prefix := fmt.Sprintf("%s→%s t%d ", shortID(m.From), shortID(m.To), m.Term)
	switch b := m.Body.(type) {
	case raft.Append:
		var entries strings.Builder
		for _, e := range b.Entries {
			fmt.Fprintf(&entries, " %d/%d %v", e.Index(), e.Term(), e.Kind())
		}
		return prefix + fmt.Sprintf("Append s%d after %d/%d commit %d:",
			b.Session, b.Prev.Index, b.Prev.Term, b.Commit) + entries.String()
	case nil:
		return prefix + "<nil>"
	}
	return prefix + fmt.Sprintf("%T%+v", m.Body, m.Body)[len("raft."):]
}

// shortID formats a peer ID for traces. For example, node 3 is "3", and its second incarnation is
// "3b".
func shortID(id raft.PeerID) string {
	if id.Incarnation <= 1 || id.Incarnation > 26 {
		return fmt.Sprint(id.Node)
	}
	return fmt.Sprintf("%d%c", id.Node, 'a'+rune(id.Incarnation-1))
}
