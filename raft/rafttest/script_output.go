package rafttest

import (
	"fmt"
	"strings"

	"github.com/lockd/lockd/raft"
)

func (w *scriptWorld) printf(format string, args ...any) {
	fmt.Fprintf(&w.out, w.indent+format+"\n", args...)
}

// verbosef is like printf, but prints nothing during commands with brief output.
func (w *scriptWorld) verbosef(format string, args ...any) {
	if !w.brief {
		w.printf(format, args...)
	}
}

func (n *scriptNode) verbosef(format string, args ...any) { n.w.verbosef(format, args...) }

// printSoftState prints a change of role, term, leader or configuration. It also checks that each
// term has at most one leader.
func (n *scriptNode) printSoftState(s raft.SoftState) {
	prevState := n.softState
	n.softState = s
	if s.Role == raft.Leader {
		if other, ok := n.w.leaders[s.Term]; ok && other != n.id {
			n.w.reportViolation("%v and %v are both leaders in term %d", other, n.id, s.Term)
		}
		n.w.leaders[s.Term] = n.id
	}
	if s.Role == prevState.Role && s.Term == prevState.Term && s.Leader == prevState.Leader {
		n.verbosef("%v is in configuration %d", n.id, s.Config)
		return
	}
	if n.w.brief && s.Role == raft.Follower && prevState.Role != raft.Leader {
		return // brief output omits routine follower changes
	}
	line := fmt.Sprintf("%v is %v in term %d", n.id, s.Role, s.Term)
	if s.Role == raft.Follower && !s.Leader.IsZero() {
		line += fmt.Sprintf(", led by %v", s.Leader)
	}
	n.w.printf("%s", line)
}

func (n *scriptNode) printCommit() {
	status, _ := n.engine.Status()
	if status.Commit != n.commit {
		n.commit = status.Commit
		n.verbosef("%v commits %d", n.id, n.commit)
	}
}

func (n *scriptNode) printWrites(ws []raft.Write) {
	for _, w := range ws {
		if w.Empty() {
			continue
		}
		var parts []string
		if w.Reset.Index > 0 {
			parts = append(parts, fmt.Sprintf("reset to %s", formatPosition(w.Reset.Position)))
		}
		if w.Hard != (raft.HardState{}) {
			parts = append(parts, formatHardState(w.Hard))
		}
		if w.TruncateFrom > 0 {
			parts = append(parts, fmt.Sprintf("truncate from %d", w.TruncateFrom))
		}
		if len(w.Entries) > 0 {
			parts = append(parts, formatEntries(w.Entries))
		}
		n.verbosef("%v writes #%d: %s", n.id, w.Seq, strings.Join(parts, ", "))
	}
}

// printResults prints completed requests. For a large batch, it prints only the first and the last.
func (n *scriptNode) printResults(done []*raft.Request) {
	const maxPrinted = 4
	for i, r := range done {
		switch {
		case len(done) <= maxPrinted || i == 0 || i == len(done)-1:
			n.printResult(r)
		case i == 1:
			n.w.printf("...")
		}
	}
}

func (n *scriptNode) printResult(r *raft.Request) {
	name := n.w.requests[r]
	switch {
	case r.Err != nil:
		n.w.printf("%v answers %s: %v", n.id, name, r.Err)
	case strings.HasPrefix(name, "read "):
		n.w.printf("%v answers %s: index %d", n.id, name, r.At.Index)
	case r.Result == nil:
		n.w.printf("%v answers %s: done at %s", n.id, name, formatPosition(r.At))
	default:
		n.w.printf("%v answers %s: command %v, at %s", n.id, name, r.Result, formatPosition(r.At))
	}
}

func formatHardState(h raft.HardState) string {
	if h.Vote.IsZero() {
		return fmt.Sprintf("term %d", h.Term)
	}
	return fmt.Sprintf("term %d vote %v", h.Term, h.Vote)
}

func formatPosition(p raft.Position) string { return fmt.Sprintf("%d/%d", p.Index, p.Term) }

func formatPeers(peers []raft.Peer) string {
	names := make([]string, len(peers))
	for i, p := range peers {
		names[i] = p.ID.String()
	}
	return strings.Join(names, ",")
}

func formatConfig(c raft.Config) string {
	s := formatPeers(c.Voters)
	if c.Joint() {
		s += " and " + formatPeers(c.Outgoing)
	}
	if len(c.Learners) > 0 {
		s += " with learner " + formatPeers(c.Learners)
	}
	return s
}

func formatEntry(e raft.Entry) string {
	pos := formatPosition(e.Position())
	switch e.Kind() {
	case raft.KindNoop:
		return pos + " noop"
	case raft.KindConfig:
		c, err := raft.DecodeConfig(e.Index(), e.Data())
		if err != nil {
			return pos + " " + err.Error()
		}
		return pos + " config " + formatConfig(c)
	case raft.KindCommand:
		name, padding, _ := strings.Cut(string(e.Data()), ".")
		if padding != "" {
			name += fmt.Sprintf(" (%d bytes)", len(e.Data()))
		}
		return pos + " " + name
	}
	return pos + " " + e.Kind().String()
}

// formatEntries formats a list of entries, omitting the middle of a long list.
func formatEntries(entries []raft.Entry) string {
	const entriesPerEnd = 3
	var parts []string
	for i, e := range entries {
		switch {
		case i < entriesPerEnd || i >= len(entries)-entriesPerEnd:
			parts = append(parts, formatEntry(e))
		case i == entriesPerEnd:
			parts = append(parts, "...")
		}
	}
	return "[" + strings.Join(parts, ", ") + "]"
}

// messageName returns the name of m's type in scripts.
func messageName(m raft.Message) string {
	name := strings.ToLower(strings.TrimPrefix(fmt.Sprintf("%T", m.Body), "raft."))
	switch b := m.Body.(type) {
	case raft.Vote:
		if b.Pre {
			return "pre" + name
		}
	case raft.VoteReply:
		if b.Pre {
			return "pre" + name
		}
	}
	return name
}

func formatMessage(m raft.Message) string {
	return fmt.Sprintf("%v>%v term %d %s%s", m.From, m.To, m.Term, messageName(m), formatBody(m.Body))
}

func formatBody(body raft.Body) string {
	switch b := body.(type) {
	case raft.Append:
		return fmt.Sprintf(" after %s %s commit %d%s",
			formatPosition(b.Prev), formatEntries(b.Entries), b.Commit, formatSession(b.Session))
	case raft.AppendReply:
		s := fmt.Sprintf(" no: %d, perhaps %s", b.Prev, formatPosition(b.Hint))
		if b.OK {
			s = fmt.Sprintf(" match %d", b.Match)
		}
		if b.Stateless {
			s += " without state"
		}
		return s + formatSession(b.Session)
	case raft.Heartbeat:
		return fmt.Sprintf(" round %s commit %d", formatRound(b.Round), b.Commit)
	case raft.HeartbeatReply:
		return fmt.Sprintf(" round %s", formatRound(b.Round))
	case raft.Vote:
		s := fmt.Sprintf(" last %s round %s", formatPosition(b.Last), formatRound(b.Round))
		if b.Transfer {
			s += " by transfer"
		}
		return s
	case raft.VoteReply:
		if b.Granted {
			return fmt.Sprintf(" yes round %s", formatRound(b.Round))
		}
		return fmt.Sprintf(" no round %s", formatRound(b.Round))
	case raft.Survey:
		return fmt.Sprintf(" step %d", b.Step)
	case raft.ReadIndex:
		return fmt.Sprintf(" %s", formatRound(b.Read))
	case raft.ReadIndexReply:
		if b.OK {
			return fmt.Sprintf(" %s: index %d", formatRound(b.Read), b.Index)
		}
		return fmt.Sprintf(" %s: no", formatRound(b.Read))
	}
	return ""
}

// scriptRoundBits divides a round number into two parts. The low scriptRoundBits bits count the
// rounds since the node started, and the high bits count how often it has started.
const scriptRoundBits = 32

// formatRound formats a round number. After a restart, the format is "start.round".
func formatRound(r uint64) string {
	start, round := r>>scriptRoundBits, r&(1<<scriptRoundBits-1)
	if start <= 1 {
		return fmt.Sprint(round)
	}
	return fmt.Sprintf("%d.%d", start, round)
}

// formatSession formats a replication session, or returns "" for the session of the initial
// configuration.
func formatSession(s raft.Index) string {
	if s <= 1 {
		return ""
	}
	return fmt.Sprintf(" session %d", s)
}

// status prints the role and indexes of nodes.
func (w *scriptWorld) status(a scriptArgs) error {
	nodes, err := w.selectNodes(a, 0)
	for _, n := range nodes {
		if n.engine == nil {
			w.printf("%v is down", n.id)
			continue
		}
		s, applied := n.engine.Status()
		line := fmt.Sprintf("%v %v term %d, log %d to %s, stable %d, commit %d, applied %d, config %d: %s",
			s.ID, s.Role, s.Term, s.Base.Index+1, formatPosition(s.Last), s.Stable, s.Commit,
			applied, s.Config.Index, formatConfig(s.Config))
		if s.Stateless {
			line += ", without state"
		}
		if !s.Transfer.IsZero() {
			line += fmt.Sprintf(", handing over to %v", s.Transfer)
		}
		w.printf("%s", line)
	}
	return err
}

// peers prints a leader's replication progress for each member.
func (w *scriptWorld) peers(a scriptArgs) error {
	n, err := w.runningNode(a, a.word(0))
	if err != nil {
		return err
	}
	s, _ := n.engine.Status()
	for _, p := range s.Peers {
		line := fmt.Sprintf("%v %s, match %d, next %d", p.ID, p.State, p.Match, p.Next)
		if p.ID == n.id {
			line = fmt.Sprintf("%v itself, match %d", p.ID, p.Match)
		}
		if p.DiskStall > 0 {
			line += fmt.Sprintf(", disk stalled for %v", p.DiskStall)
		}
		w.printf("%s", line)
	}
	return nil
}

// log prints a node's durable log.
func (w *scriptWorld) log(a scriptArgs) error {
	n, err := w.node(a, a.word(0))
	if err != nil {
		return err
	}
	w.printf("%s, after %s %s",
		formatHardState(n.disk.hard), formatPosition(n.disk.base.Position), formatEntries(n.disk.entries))
	return nil
}

// state prints the contents of a node's state machine.
func (w *scriptWorld) state(a scriptArgs) error {
	n, err := w.node(a, a.word(0))
	if err != nil {
		return err
	}
	m := n.machine
	w.printf("at %s: %s; durable at %s", formatPosition(m.state.meta.Position),
		strings.Join(m.state.commands, " "), formatPosition(m.durable.meta.Position))
	return nil
}
