package raft

import (
	"slices"
	"time"
)

// candidate is the role of a node that is campaigning. A campaign normally has two phases, a
// PreVote and then the real election, each with its own candidate value.
type candidate struct {
	isPreVote bool // true during the PreVote phase
	cause     Cause
	round     uint64 // identifies this phase; see Vote.Round
	// voteSeq is the sequence number of the Write that persists this node's vote.
	voteSeq    uint64
	grantedBy  []PeerID
	rejectedBy []PeerID
	expiresAt  time.Duration
	// overdue is this node's election in the current term, if it has timed out. Its votes still
	// count during the next PreVote, because a voter with a slow disk may never be faster.
	overdue *candidate
}

// campaign starts a campaign. A leadership transfer skips the PreVote, because the leader itself
// requested the election.
func (c *Core) campaign(cause Cause) {
	cause = c.effectiveCause(cause)
	c.lastRound++
	c.elections.Campaigns[cause]++
	r := &candidate{isPreVote: cause != CauseTransfer, cause: cause, round: c.lastRound}
	r.expiresAt = c.now + c.opt.ElectionTimeout/4 + c.randDuration(c.opt.ElectionTimeout/4)
	if r.isPreVote {
		if previous, ok := c.role.(*candidate); ok {
			r.overdue = previous.election()
		}
		c.become(r)
		r.requestVotes(c, c.hardState.Term+1, c.send)
	} else {
		c.setHardState(HardState{c.hardState.Term + 1, c.opt.ID})
		r.voteSeq = c.writes.nextSeq()
		c.become(r)
		r.requestVotes(c, c.hardState.Term, c.sendAfterWrite)
	}
	r.tallyVotes(c)
}

// election returns the phase that counts the real votes of the current term, or nil.
func (r *candidate) election() *candidate {
	if r.isPreVote {
		return r.overdue
	}
	return r
}

func (r *candidate) requestVotes(c *Core, term Term, send func(Message)) {
	for _, p := range c.config().Peers() {
		if p.ID != c.opt.ID && c.config().IsVoter(p.ID) {
			send(Message{To: p.ID, Term: term, Body: Vote{
				Pre: r.isPreVote, Round: r.round, Last: c.log.lastPosition(), Transfer: r.cause == CauseTransfer,
			}})
		}
	}
}

// tallyVotes ends the current phase if it has been won or lost. In a real election, this node's
// vote counts only once it is durable.
func (r *candidate) tallyVotes(c *Core) {
	ownVoteCounts := r.isPreVote || c.writes.durableSeq >= r.voteSeq
	isGranted := func(id PeerID) bool { return slices.Contains(r.grantedBy, id) || (ownVoteCounts && id == c.opt.ID) }
	notRejected := func(id PeerID) bool { return !slices.Contains(r.rejectedBy, id) }
	switch {
	case c.config().HasQuorum(isGranted) && r.isPreVote:
		r.startElection(c)
	case c.config().HasQuorum(isGranted):
		c.elections.Won[r.cause]++
		c.become(newLeader(c))
	case !c.config().HasQuorum(notRejected):
		next := max(r.expiresAt, c.now) + c.randDuration(c.opt.ElectionTimeout)
		if r.isPreVote && r.cause == CauseMissedHeartbeats && !c.leaderTimedOut() {
			// Retry soon, because the other voters may be about to notice the missed heartbeats
			// too.
			next = c.now + c.opt.Heartbeat
		}
		c.become(&follower{cause: r.cause.onRetry(), electAt: next})
	}
}

// startElection advances the term and requests real votes after a successful PreVote.
func (r *candidate) startElection(c *Core) {
	c.lastRound++
	next := &candidate{cause: r.cause, round: c.lastRound, expiresAt: r.expiresAt}
	c.setHardState(HardState{c.hardState.Term + 1, c.opt.ID})
	next.voteSeq = c.writes.nextSeq()
	c.become(next)
	next.requestVotes(c, c.hardState.Term, c.sendAfterWrite)
	next.tallyVotes(c)
}

func (r *candidate) step(c *Core, m Message) {
	switch b := m.Body.(type) {
	case Append, Heartbeat, Install:
		// The current term has a leader, so become its follower. A pre-candidate suspected this
		// leader, which had only paused. Keep the cause in that case, so that recordContact records
		// the length of the pause.
		f := &follower{leader: m.From, electAt: c.now + c.randomizedTimeout()}
		if r.isPreVote {
			f.cause = r.cause
		}
		c.become(f)
		c.role.step(c, m)
	case Vote:
		c.handleVote(m, b)
	case VoteReply:
		if !b.Pre && b.Granted && r.overdue != nil {
			r.overdue.step(c, m)
			return
		}
		if b.Pre != r.isPreVote || b.Round != r.round {
			return
		}
		if b.Granted {
			r.grantedBy = append(r.grantedBy, m.From)
		} else {
			r.rejectedBy = append(r.rejectedBy, m.From)
		}
		r.tallyVotes(c)
	case ReadIndex:
		c.replyNow(m, ReadIndexReply{Read: b.Read})
	}
}

func (r *candidate) wake(c *Core) {
	if c.now < r.expiresAt {
		return
	}
	if !r.isPreVote && c.writes.isSavingHardState() {
		r.expiresAt = c.now + c.opt.Heartbeat // the vote requests have not been sent yet
		return
	}
	if !c.canCampaign() || c.defersCampaign() {
		c.become(&follower{electAt: c.now + c.randomizedTimeout()})
		return
	}
	c.campaign(r.cause.onRetry())
}

func (r *candidate) deadline(*Core) time.Duration { return r.expiresAt }
func (r *candidate) flush(*Core)                  {}
func (r *candidate) exit(*Core)                   {}
