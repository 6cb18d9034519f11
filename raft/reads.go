package raft

import "time"

// Read requests a read index (thesis, section 6.4). The caller chooses the ID, and the result
// appears with that ID in Output.Reads. A follower forwards the request to the leader.
func (c *Core) Read(now time.Duration, id uint64) {
	c.advanceClock(now)
	switch r := c.role.(type) {
	case *leader:
		r.handleRead(c, readRequest{from: c.opt.ID, id: id})
	case *follower:
		if !r.leader.IsZero() {
			r.reads.queued = append(r.reads.queued, id)
			return
		}
		c.failRead(id)
	default:
		c.failRead(id)
	}
}

func (c *Core) failRead(id uint64) {
	c.out.Reads = append(c.out.Reads, ReadResult{Read: id, Err: c.notLeader()})
}

// readRequest is a read that is pending on the leader.
type readRequest struct {
	from  PeerID
	id    uint64
	index Index  // commit index when the leader accepted the read
	round uint64 // first heartbeat round that started after the read
}

// readQueue holds the leader's pending reads. A read completes once a quorum acknowledges a
// heartbeat round that started after the read arrived. This proves that no newer leader had
// committed anything before the read (thesis, section 6.4).
//
// Lease-based reads are deliberately not supported. They depend on accurate clocks, and followers
// would have to wait out the lease, which would add 100 ms to every failover.
type readQueue struct {
	awaitingCommit []readRequest // waiting for the leader's first entry to be committed
	awaitingRound  []readRequest // waiting for a heartbeat round to start
	awaitingQuorum []readRequest // waiting for a quorum, in round order
}

func (l *leader) handleRead(c *Core, r readRequest) {
	switch {
	case c.stateLost:
		c.completeRead(r, false)
	case c.commit < l.noopIndex:
		l.reads.awaitingCommit = append(l.reads.awaitingCommit, r)
	default:
		r.index = c.commit
		l.reads.awaitingRound = append(l.reads.awaitingRound, r)
	}
}

func (q *readQueue) needsRound() bool { return len(q.awaitingRound) > 0 }

func (q *readQueue) assignRound(round uint64) {
	for _, r := range q.awaitingRound {
		r.round = round
		q.awaitingQuorum = append(q.awaitingQuorum, r)
	}
	q.awaitingRound = q.awaitingRound[:0]
}

// advance completes the reads whose round a quorum has acknowledged. It also requeues the reads
// that were waiting for the leader's first entry.
func (q *readQueue) advance(c *Core, l *leader) {
	if c.commit >= l.noopIndex && len(q.awaitingCommit) > 0 {
		requeue := q.awaitingCommit
		q.awaitingCommit = nil
		for _, r := range requeue {
			l.handleRead(c, r)
		}
	}
	if len(q.awaitingQuorum) == 0 {
		return
	}
	acked := quorumValue(l.voters, l.outgoing, func(p *progress) uint64 { return p.ackedRound })
	n := 0
	for n < len(q.awaitingQuorum) && q.awaitingQuorum[n].round <= acked {
		c.completeRead(q.awaitingQuorum[n], true)
		n++
	}
	q.awaitingQuorum = q.awaitingQuorum[n:]
}

// failAll fails all pending reads when the leader steps down.
func (q *readQueue) failAll(c *Core) {
	for _, list := range [][]readRequest{q.awaitingCommit, q.awaitingRound, q.awaitingQuorum} {
		for _, r := range list {
			c.completeRead(r, false)
		}
	}
	*q = readQueue{}
}

func (c *Core) completeRead(r readRequest, ok bool) {
	switch {
	case r.from != c.opt.ID:
		// The read came from a follower. The Read field echoes its request number.
		c.send(Message{To: r.from, Term: c.hardState.Term, Body: ReadIndexReply{Read: r.id, OK: ok, Index: r.index}})
	case ok:
		c.out.Reads = append(c.out.Reads, ReadResult{Read: r.id, Index: r.index})
	default:
		c.failRead(r.id)
	}
}

// readForwarder forwards a follower's reads to the leader. Reads that arrive while a ReadIndex
// request is in flight are batched into the next request.
type readForwarder struct {
	queued      []uint64
	inflight    []forwardedRead // ordered by request number
	lastRequest uint64          // number of the most recent request
	retryAt     time.Duration
}

// forwardedRead is a read and the number of the first request that was sent after it arrived. A
// reply to that request or to any later one completes the read.
type forwardedRead struct{ id, request uint64 }

// flush sends a request for the queued reads unless one is already in flight.
func (q *readForwarder) flush(c *Core, leader PeerID) {
	if len(q.inflight) == 0 && len(q.queued) > 0 && !leader.IsZero() {
		q.send(c, leader)
	}
}

// send sends a request with a new number, so that a reply to an earlier request cannot complete
// newer reads.
func (q *readForwarder) send(c *Core, leader PeerID) {
	c.lastRound++
	q.lastRequest, q.retryAt = c.lastRound, c.now+c.opt.disconnectGrace()
	for _, id := range q.queued {
		q.inflight = append(q.inflight, forwardedRead{id, q.lastRequest})
	}
	q.queued = nil
	c.send(Message{To: leader, Term: c.hardState.Term, Body: ReadIndex{Read: q.lastRequest}})
}

func (q *readForwarder) handleReply(c *Core, from, leader PeerID, r ReadIndexReply) {
	// r.Read is the number of the request to which the leader replied.
	if from != leader || r.Read > q.lastRequest {
		return
	}
	for len(q.inflight) > 0 && q.inflight[0].request <= r.Read {
		if r.OK {
			c.out.Reads = append(c.out.Reads, ReadResult{Read: q.inflight[0].id, Index: r.Index})
		} else {
			c.failRead(q.inflight[0].id)
		}
		q.inflight = q.inflight[1:]
	}
}

// wake resends an overdue request. A reply to either request is accepted, because the first request
// may only have been delayed.
func (q *readForwarder) wake(c *Core, leader PeerID) {
	if len(q.inflight) > 0 && c.now >= q.retryAt {
		q.send(c, leader)
	}
}

func (q *readForwarder) deadline() time.Duration {
	if len(q.inflight) > 0 {
		return q.retryAt
	}
	return never
}

func (q *readForwarder) failAll(c *Core) {
	for _, r := range q.inflight {
		c.failRead(r.id)
	}
	for _, id := range q.queued {
		c.failRead(id)
	}
}
