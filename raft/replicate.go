package raft

import (
	"fmt"
	"time"
)

// Proposal is a command to replicate.
type Proposal struct {
	// Term, if not zero, makes the proposal fail unless this node is the leader in that term. Set
	// it for commands that the leader itself originates, such as expiring a client. Such a command
	// then cannot take effect after the node has lost and regained leadership.
	Term Term
	// Own reports that the command originates from the leader itself and not from a client. Such a
	// command is never rejected with ErrBusy.
	Own  bool
	Data []byte
}

// Propose appends a command to the leader's log and returns its position. It copies the data. There
// is no guarantee that the entry will be committed.
//
// The error is a *NotLeaderError, ErrTermMismatch, ErrNoState, ErrTransferring, ErrBusy or
// ErrTooLarge. After an error, the command is not in the log.
func (c *Core) Propose(now time.Duration, p Proposal) (Position, error) {
	c.advanceClock(now)
	l, ok := c.role.(*leader)
	switch {
	case !ok && p.Term != 0:
		return Position{}, ErrTermMismatch
	case !ok:
		return Position{}, c.notLeader()
	case p.Term != 0 && p.Term != c.hardState.Term:
		return Position{}, ErrTermMismatch
	case len(p.Data) > MaxDataBytes:
		return Position{}, ErrTooLarge
	case c.stateLost:
		return Position{}, ErrNoState
	case !l.transfer.to.IsZero():
		return Position{}, ErrTransferring
	case !p.Own && l.uncommittedBytes > 0 && l.uncommittedBytes+len(p.Data) > c.opt.MaxUncommittedBytes:
		return Position{}, ErrBusy
	case !p.Own && c.log.cacheBytes-c.opt.CacheBytes > c.opt.MaxInflightBytes && c.diskStalled():
		// Entries stay in the cache until they are durable, even if the other voters commit them.
		return Position{}, fmt.Errorf("%w: %w", ErrBusy, ErrDiskStalled)
	}
	pos := Position{c.log.last + 1, c.hardState.Term}
	c.appendEntry(c.allocEntry(pos, KindCommand, p.Data))
	l.addUncommitted(pos.Index, len(p.Data)+EntryHeaderBytes)
	return pos, nil
}

// addUncommitted adds the size of entry i to the uncommitted total. Consecutive small entries share
// one proposalRange.
func (l *leader) addUncommitted(i Index, bytes int) {
	const maxRecordBytes = 64 << 10
	l.uncommittedBytes += bytes
	if n := len(l.uncommittedRanges); n > 0 && l.uncommittedRanges[n-1].bytes < maxRecordBytes {
		l.uncommittedRanges[n-1].last = i
		l.uncommittedRanges[n-1].bytes += bytes
		return
	}
	l.uncommittedRanges = append(l.uncommittedRanges, proposalRange{i, bytes})
}

// allocEntry encodes an entry in a shared buffer. Consecutive entries have similar lifetimes, so
// sharing saves allocations without retaining much memory.
func (c *Core) allocEntry(pos Position, kind Kind, data []byte) Entry {
	const chunkSize = 64 << 10
	size := EntryHeaderBytes + len(data)
	if cap(c.entryArena)-len(c.entryArena) < size {
		c.entryArena = make([]byte, 0, max(chunkSize, size))
	}
	start := len(c.entryArena)
	c.entryArena = AppendEntry(c.entryArena, pos, kind, data)
	return Entry{c.entryArena[start:len(c.entryArena):len(c.entryArena)]}
}

// replicate sends p as many missing entries as its window allows, and requests a snapshot if p
// needs one.
func (l *leader) replicate(c *Core, p *progress) {
	for p.state != stateInstalling && l.sendNext(c, p) {
	}
	if (p.state == stateInstalling || p.stateLost) && !p.snapshot.requested &&
		c.now >= p.snapshot.retryAt && !c.stateLost {
		p.snapshot = snapshotProgress{requested: true, index: c.log.base.Index}
		p.retainLog = true
		c.out.Snapshots = append(c.out.Snapshots, SnapshotRequest{To: p.id, Term: c.hardState.Term, Session: p.session})
	}
}

// sendNext sends at most one Append to p and reports whether the caller should try to send another.
func (l *leader) sendNext(c *Core, p *progress) bool {
	if (p.state == stateProbing && p.probePending) || (p.state == stateReplicating && p.window.isFull(&c.opt)) {
		return false
	}
	term, ok := c.log.term(p.next - 1)
	prev := Position{p.next - 1, term}
	if !ok {
		p.state = stateInstalling
		return false
	}
	if p.next > c.log.last {
		if p.state == stateProbing {
			l.sendEntries(c, p, prev, nil)
		}
		return false
	}
	entries := c.log.slice(p.next, c.log.last, c.opt.MaxAppendBytes)
	if entries == nil {
		l.fetch(c, p)
		return false
	}
	l.sendEntries(c, p, prev, entries)
	return true
}

func (l *leader) sendEntries(c *Core, p *progress, prev Position, entries []Entry) {
	l.sendAppend(c, p, prev, entries)
	if p.state == stateProbing {
		p.probePending, p.probedAt = true, c.now
		return
	}
	bytes := 0
	for _, e := range entries {
		bytes += e.Size()
	}
	p.next += Index(len(entries))
	p.window.add(sentAppend{p.next - 1, bytes, c.now})
}

func (l *leader) sendAppend(c *Core, p *progress, prev Position, entries []Entry) {
	p.replyWait.recordAppend(c.now)
	p.sentCommit = max(p.sentCommit, min(c.commit, prev.Index+Index(len(entries))))
	c.send(Message{To: p.id, Term: c.hardState.Term, Body: Append{
		Session: p.session, Prev: prev, Entries: entries, Commit: c.commit,
	}})
}

// fetch requests entries for p that are no longer cached.
func (l *leader) fetch(c *Core, p *progress) {
	if p.fetchIndex != 0 {
		return
	}
	p.fetchIndex = p.next
	c.out.Fetches = append(c.out.Fetches, Fetch{
		Peer: p.id, Term: c.hardState.Term, Lo: p.next, Hi: c.log.firstCached - 1, MaxBytes: c.opt.MaxAppendBytes,
	})
}

// Fetched passes the result of a Fetch. An empty result means that the entries have been compacted.
func (c *Core) Fetched(now time.Duration, f Fetch, entries []Entry) {
	c.advanceClock(now)
	l, ok := c.role.(*leader)
	if !ok || f.Term != c.hardState.Term {
		return
	}
	p := findProgress(l.peers, f.Peer)
	if p == nil || p.fetchIndex != f.Lo {
		return
	}
	p.fetchIndex = 0
	prev := f.Lo - 1
	term, hasPrev := c.log.term(prev)
	canSend := (p.state == stateProbing && !p.probePending) || (p.state == stateReplicating && !p.window.isFull(&c.opt))
	if p.next == f.Lo && hasPrev && canSend && isContiguous(Position{prev, term}, entries, c.hardState.Term) &&
		len(entries) > 0 {
		l.sendEntries(c, p, Position{prev, term}, entries)
	}
}

// SnapshotSent reports the result of a SnapshotRequest. If err is nil, the peer has accepted the
// snapshot at index and will acknowledge it once it is installed. Otherwise the snapshot is retried
// after a delay.
func (c *Core) SnapshotSent(now time.Duration, req SnapshotRequest, index Index, err error) {
	c.advanceClock(now)
	l, ok := c.role.(*leader)
	if !ok || req.Term != c.hardState.Term {
		return
	}
	p := findProgress(l.peers, req.To)
	if p == nil || p.session != req.Session || !p.snapshot.requested || p.snapshot.sent {
		return
	}
	if err != nil {
		p.snapshot = snapshotProgress{retryAt: c.now + c.opt.ElectionTimeout}
		p.retainLog = false
		return
	}
	p.snapshot.sent, p.snapshot.index = true, index
	p.snapshot.retryAt = c.now + 2*c.opt.ElectionTimeout
}

// KeepFrom returns two limits for log compaction. Each is the index of the first entry to keep.
//
// hardLimit is the first entry needed by a peer that is receiving or has just received a snapshot.
// If the log is compacted past it, that peer may never catch up with a busy cluster. It is the
// maximum Index if there is no such peer.
//
// softLimit is the first entry that the slowest other peer lacks. It is zero on a node that is not
// the leader, because that node does not track its peers and may have to replicate to them later.
func (c *Core) KeepFrom() (hardLimit, softLimit Index) {
	hardLimit, softLimit = ^Index(0), ^Index(0)
	l, ok := c.role.(*leader)
	if !ok {
		return hardLimit, 0
	}
	for _, p := range l.peers {
		alive := c.now < p.lastContact+4*c.opt.ElectionTimeout
		switch {
		case p.retainLog && alive:
			hardLimit = min(hardLimit, max(p.match, p.snapshot.index)+1)
		case p.state != stateInstalling:
			softLimit = min(softLimit, p.match+1)
		}
	}
	return hardLimit, softLimit
}
