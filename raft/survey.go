package raft

// handleSurvey handles a Survey. Surveys change neither the term nor any timer.
func (c *Core) handleSurvey(m Message, s Survey) {
	if s.Step == SurveyWrite {
		// A voter that the leader does not reach may be in any term, and could still vote.
		c.testDisk(m, s)
		return
	}
	if m.Term != c.hardState.Term {
		return
	}
	switch r := c.role.(type) {
	case *leader:
		r.handleSurvey(c, m.From, s)
	case *follower:
		r.handleSurvey(c, m, s)
	}
}

// testDisk writes the hard state again, and replies to m once that write is durable.
func (c *Core) testDisk(m Message, s Survey) {
	if c.diskStalled() {
		return
	}
	c.writes.rewriteHardState = true
	c.sendAfterWrite(Message{To: m.From, Term: m.Term, Body: Survey{SurveyWritten, s.Stamp}})
}

func (f *follower) handleSurvey(c *Core, m Message, s Survey) {
	switch {
	case s.Step == SurveyStart && m.From == f.leader:
		c.replyNow(m, Survey{SurveyAccepted, s.Stamp})
		c.testDisk(m, s)
		if f.written == nil {
			f.written = map[PeerID]uint64{}
		}
		c.sendToVoters(Survey{SurveyWrite, s.Stamp}, f.leader)
	case s.Step == SurveyWritten && f.written != nil:
		f.written[m.From] = max(f.written[m.From], s.Stamp)
	default:
		return
	}
	// The leader receives the result for this node's own disk directly.
	hasWritten := func(id PeerID) bool { return id == c.opt.ID || f.written[id] >= s.Stamp }
	if c.config().HasQuorum(hasWritten) && c.canCampaign() && !c.isStalled() {
		c.send(Message{To: f.leader, Term: m.Term, Body: Survey{SurveyPassed, s.Stamp}})
	}
}

// sendToVoters sends b to all other voters except the given one.
func (c *Core) sendToVoters(b Body, except PeerID) {
	for _, p := range c.config().Peers() {
		if p.ID != c.opt.ID && p.ID != except && c.config().IsVoter(p.ID) {
			c.send(Message{To: p.ID, Term: c.hardState.Term, Body: b})
		}
	}
}
