package raft

import (
	"slices"
	"time"
)

// candidate is the role of a node that is campaigning. A campaign normally has two phases, a
// PreVote and then the real election, each with its own candidate value.
type candidate struct {
	pre       bool // true during the PreVote phase
	cause     Cause
	round     uint64
	seq       uint64 // sequence number of the Write that persists this node's vote
	granted   []PeerID
	rejected  []PeerID
	expiresAt time.Duration
}

// campaign starts a campaign. A leadership transfer skips the PreVote, because the leader itself
// requested the election.
func (c *Core) campaign(cause Cause) {
	cause = c.effectiveCause(cause)
	c.lastRound++
	c.elections.Campaigns[cause]++
	r := &candidate{pre: cause != CauseTransfer, cause: cause, round: c.lastRound}
	r.expiresAt = c.now + c.opt.ElectionTimeout/4 + c.randDuration(c.opt.ElectionTimeout/4)
	if r.pre {
		c.become(r)
		r.requestVotes(c, c.hard.Term+1, c.send)
	} else {
		c.setHard(HardState{c.hard.Term + 1, c.opt.ID})
		r.seq = c.nextSeq()
		c.become(r)
		r.requestVotes(c, c.hard.Term, c.sendAfterWrite)
	}
	r.tallyVotes(c)
}

func (r *candidate) requestVotes(c *Core, term Term, send func(Message)) {
	for _, p := range c.config().Peers() {
		if p.ID != c.opt.ID && c.config().IsVoter(p.ID) {
			send(Message{To: p.ID, Term: term, Body: Vote{
				Pre: r.pre, Round: r.round, Last: c.log.lastPosition(), Transfer: r.cause == CauseTransfer,
			}})
		}
	}
}

// tallyVotes ends the current phase if it has been won or lost. In a real election, this node's
// vote counts only once it is durable.
func (r *candidate) tallyVotes(c *Core) {
	ownVoteCounts := r.pre || c.durableSeq >= r.seq
	isGranted := func(id PeerID) bool { return slices.Contains(r.granted, id) || ownVoteCounts && id == c.opt.ID }
	notRejected := func(id PeerID) bool { return !slices.Contains(r.rejected, id) }
	switch {
	case c.config().hasQuorum(isGranted) && r.pre:
		r.startElection(c)
	case c.config().hasQuorum(isGranted):
		c.elections.Won[r.cause]++
		c.become(newLeader(c))
	case !c.config().hasQuorum(notRejected):
		next := max(r.expiresAt, c.now) + c.randDuration(c.opt.ElectionTimeout)
		if r.pre && r.cause == CauseSilence && !c.leaderTimedOut() {
			// Retry soon, because the other voters may be about to detect the silence too.
			next = c.now + c.opt.Heartbeat
		}
		c.become(&follower{cause: r.cause.onRetry(), electAt: next})
	}
}

// startElection advances the term and requests real votes after a successful PreVote.
func (r *candidate) startElection(c *Core) {
	c.lastRound++
	next := &candidate{cause: r.cause, round: c.lastRound, expiresAt: r.expiresAt}
	c.setHard(HardState{c.hard.Term + 1, c.opt.ID})
	next.seq = c.nextSeq()
	c.become(next)
	next.requestVotes(c, c.hard.Term, c.sendAfterWrite)
	next.tallyVotes(c)
}

func (r *candidate) step(c *Core, m Message) {
	switch b := m.Body.(type) {
	case Append, Heartbeat, Install:
		// The current term has a leader. For a pre-candidate, this is the leader that it suspected.
		// Keep the cause so that the follower records the leader's pause.
		f := &follower{leader: m.From, electAt: c.now + c.randomizedTimeout()}
		if r.pre {
			f.cause = r.cause
		}
		c.become(f)
		c.role.step(c, m)
	case Vote:
		c.handleVote(m, b)
	case VoteReply:
		if b.Pre != r.pre || b.Round != r.round {
			return
		}
		if b.Granted {
			r.granted = append(r.granted, m.From)
		} else {
			r.rejected = append(r.rejected, m.From)
		}
		r.tallyVotes(c)
	case ReadIndex:
		c.replyAfterHardState(m, ReadIndexReply{Read: b.Read})
	}
}

func (r *candidate) wake(c *Core) {
	if c.now < r.expiresAt {
		return
	}
	if !c.promotable() || c.diskStalled() {
		c.become(&follower{electAt: c.now + c.randomizedTimeout()})
		return
	}
	c.campaign(r.cause.onRetry())
}

func (r *candidate) deadline(*Core) time.Duration { return r.expiresAt }
func (r *candidate) flush(*Core)                  {}
func (r *candidate) exit(*Core)                   {}
