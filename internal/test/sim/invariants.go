package sim

import (
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// checkReply records the reply to a committed command and checks that each request has exactly one
// outcome.
func (o *oracle) checkReply(cmd locktable.Command, r locktable.Reply) {
	if take, ok := cmd.(*locktable.TakeLease); ok && r.Code == locktable.Granted && r.Token > o.lastToken {
		o.checkTakeOver(take, r.Token)
	}
	req := requestOf(cmd)
	if req == nil {
		return
	}
	id := requestID{req.Session, req.Seq}
	switch r.Code { //nolint:exhaustive // all other codes are final outcomes
	case locktable.SessionUnknown, locktable.Stale:
		return // not an outcome; checkResponse verifies these codes
	case locktable.Queued:
		if c, ok := cmd.(*locktable.Acquire); ok && o.queuedRequests[id] == nil {
			o.queuedRequests[id] = c
		}
		if prev, ok := o.outcomes[id]; ok {
			o.env.fail("request %d of %v is queued, but it already ended with code %d", req.Seq, req.Session, prev.Code)
		}
		return
	}
	prev, duplicate := o.outcomes[id]
	if duplicate && (prev.Code != r.Code || prev.Token != r.Token) {
		o.env.fail("request %d of %v: got code %d (token %d), want the earlier outcome %d (token %d)",
			req.Seq, req.Session, r.Code, r.Token,
			prev.Code, prev.Token)
		return
	}
	o.outcomes[id] = r
	switch c := cmd.(type) {
	case *locktable.Acquire:
		if !duplicate && r.Code == locktable.Granted {
			o.checkGrant(id, c, r.Token)
		}
	case *locktable.Release:
		if o.model.Retained(c.Token) {
			o.env.countEvent("hold retained")
		}
	case *locktable.UpdateKeys:
		if duplicate {
			o.env.countEvent("duplicate key update")
		} else {
			o.checkKeyUpdate(c, r)
		}
	case *locktable.Cancel:
		o.checkCancel(requestID{req.Session, c.Target}, r)
	}
}

// checkCancel checks that a request that is reported as canceled was not granted. It records the
// outcome, so that a later grant is detected too.
func (o *oracle) checkCancel(target requestID, r locktable.Reply) {
	prev, ok := o.outcomes[target]
	switch {
	case r.Code == locktable.Cancelled && ok && prev.Code == locktable.Granted:
		o.env.fail("request %d of %v is canceled, but it was already granted", target.seq, target.ref)
	case r.Code == locktable.Cancelled && !ok:
		o.outcomes[target] = r
	}
}

func (o *oracle) checkEffect(e locktable.Effect) {
	switch e.Kind {
	case locktable.Ended:
		o.checkSessionEnd(e)
	case locktable.WaitEnded:
		id := requestID{e.Session, e.Seq}
		if prev, ok := o.outcomes[id]; ok && (prev.Code != e.Reply.Code || prev.Token != e.Reply.Token) {
			o.env.fail("waiting request %d of %v: got code %d, want the earlier outcome %d",
				e.Seq, e.Session, e.Reply.Code, prev.Code)
			return
		}
		o.outcomes[id] = e.Reply
		c := o.queuedRequests[id]
		if c == nil {
			o.env.fail("wait ended for request %d of %v, which was never queued", e.Seq, e.Session)
			return
		}
		if e.Reply.Code == locktable.Granted {
			o.checkGrant(id, c, e.Reply.Token)
		}
	case locktable.Opened:
		if o.endReasons[e.Session] == locktable.Forgotten {
			// Before the restore, the old cluster had opened this session at the same log index.
			// The client never received the response and retried on the restored cluster.
			delete(o.endReasons, e.Session)
		}
		params, _, _ := o.table.Session(e.Session)
		o.renewalPeriods[e.Session] = params.TTL
		if params.Grace > 0 {
			o.renewalPeriods[e.Session] = min(params.TTL, params.Grace)
		}
	case locktable.Revoked:
		o.checkRevocation(e)
	case locktable.Changed, locktable.Breaking, locktable.Nominated, locktable.SuccessorReady:
	}
}

// checkRevocation records when a session hold is revoked, and checks that no lease expires early.
func (o *oracle) checkRevocation(e locktable.Effect) {
	if e.Session != (session.Ref{}) {
		o.revokedAt[e.Token] = o.env.now
	}
	if e.Session != (session.Ref{}) || e.How != locktable.Expired {
		return
	}
	o.env.countEvent("lease expired")
	if until := o.leaseDeadlines[e.Token]; o.env.now < until {
		o.env.fail("lease %d on %s expired %v early", e.Token, e.Name, until-o.env.now)
	}
}

// recordLeaseRenewal records the earliest time at which a lease may expire after a confirmed
// renewal.
func (o *oracle) recordLeaseRenewal(token uint64, sent, ttl time.Duration) {
	o.leaseDeadlines[token] = max(o.leaseDeadlines[token], sent+ttl-ttl/100)
}

// checkSessionEnd checks that a session ends only once, and that it does not expire early or while
// its client considers it valid.
func (o *oracle) checkSessionEnd(e locktable.Effect) {
	env, ref := o.env, e.Session
	if reason, ok := o.endReasons[ref]; ok {
		env.fail("session %v ended twice, first with reason %d", ref, reason)
	}
	o.endReasons[ref] = e.How
	env.tracef("session %x@%d ends with reason %d", ref.ID[8:], ref.Index, e.How)
	if e.How != locktable.Expired {
		return
	}
	env.countEvent("session expired")
	period := o.renewalPeriods[ref]
	if sent, ok := o.lastConfirmedKeepAlive[ref]; ok && env.now < sent+period-period/100 {
		env.fail("session %v expired only %v after a confirmed keepalive was sent", ref, env.now-sent)
	}
	if p := env.sessionOwner(ref); p != nil {
		p.checkSession()
	}
}

// sessionOwner returns the client process that opened the session, or nil if that process has
// terminated.
func (env *environment) sessionOwner(ref session.Ref) *clientProcess {
	p := env.processes[int(ref.ID[8])]
	if !p.alive || byte(p.boot) != ref.ID[9] {
		return nil
	}
	return p
}

// checkGrant checks that a grant goes to a live session, has an increasing token, and preserves
// mutual exclusion.
func (o *oracle) checkGrant(id requestID, c *locktable.Acquire, token uint64) {
	if reason, ok := o.endReasons[id.ref]; ok {
		o.env.fail("request %d is granted to session %v, which ended with reason %v", id.seq, id.ref, reason)
	}
	o.checkTokenIncreases(token)
	if o.table.SessionTotal(id.ref) > locktable.MaxRecordsPerName {
		o.env.countEvent("grant in a crowded session")
	}
	for _, n := range c.Names {
		o.checkMutualExclusion(n, token, c.Mode, int(c.Limit))
	}
}

// checkTakeOver checks the grant of a lease to its successor.
func (o *oracle) checkTakeOver(c *locktable.TakeLease, token uint64) {
	o.checkTokenIncreases(token)
	for _, lease := range o.table.LeasesByID(c.Name, c.NewID) {
		for _, n := range lease.Names {
			o.checkMutualExclusion(n, token, lease.Mode, int(lease.Limit))
		}
	}
}

// checkTokenIncreases checks that token is greater than all earlier tokens.
func (o *oracle) checkTokenIncreases(token uint64) {
	if token <= o.lastToken {
		o.env.fail("granted token %d, want a token greater than %d", token, o.lastToken)
	}
	o.lastToken = token
}

// checkMutualExclusion checks that no client relies on a hold that conflicts with a new grant of
// the named lock.
func (o *oracle) checkMutualExclusion(name string, token uint64, mode locktable.Mode, limit int) {
	slots := 1
	checkConflict := func(p *clientProcess, otherToken uint64, j *job) {
		if otherToken == token || !slices.Contains(j.names, name) {
			return
		}
		slots++
		if mode == locktable.Slot && int(j.limit) != limit {
			o.env.countEvent("holders with different limits")
		}
		limit = min(limit, int(j.limit))
		if mode == locktable.Exclusive || j.mode == locktable.Exclusive || (mode == locktable.Slot && slots > limit) {
			o.env.fail("%s is granted with token %d while client %d still relies on token %d",
				name, token, p.id, otherToken)
		}
	}
	for _, p := range o.env.processes {
		for _, hold := range p.holds {
			if o.reliesOn(p, hold) {
				checkConflict(p, hold.token, &hold.job)
			}
		}
		for _, l := range p.leases {
			if o.reliesOnLease(p, l) {
				checkConflict(p, l.token, &l.job)
			}
		}
	}
}

// predatesRestore reports whether j was granted before the latest restore. Its client may still
// rely on the hold, but only the embargo protects it, and not the lock table.
func (o *oracle) predatesRestore(j *job) bool { return j.incarnation != o.incarnations }

// checkClientHolds checks that every hold, lease and key that a client relies on is valid in the
// lock table. After a delayed release, a client relies only on the lease being retained.
func (o *oracle) checkClientHolds() {
	checkValid := func(p *clientProcess, token uint64, j *job) {
		if o.predatesRestore(j) {
			return
		}
		for _, n := range j.names {
			if o.table.CheckToken(n, token).Validity != locktable.Valid {
				o.env.fail("client %d holds %s with token %d, which is not valid in the lock table", p.id, n, token)
			}
		}
	}
	for _, p := range o.env.processes {
		for _, hold := range p.holds {
			o.checkRevoked(p, hold)
			if o.reliesOn(p, hold) {
				checkValid(p, hold.token, &hold.job)
			}
		}
		for _, l := range p.leases {
			if o.reliesOnLease(p, l) && (!l.isReleased || !o.model.Retained(l.token)) {
				checkValid(p, l.token, &l.job)
			}
		}
	}
}

// checkResponse checks that a node's response to a request matches the request's committed outcome.
func (o *oracle) checkResponse(ref session.Ref, seq uint64, r locktable.Reply) {
	id := requestID{ref, seq}
	switch r.Code { //nolint:exhaustive // all other codes are final outcomes
	case locktable.SessionUnknown:
		if _, opened := o.renewalPeriods[ref]; opened && o.endReasons[ref] == locktable.NotEnded {
			o.env.fail("got SessionUnknown for live session %v", ref)
		}
		return
	case locktable.Stale:
		return
	case locktable.Queued:
		if o.queuedRequests[id] == nil {
			o.env.fail("got Queued for request %d of %v, which was never queued", seq, ref)
		}
		return
	}
	if prev, ok := o.outcomes[id]; !ok || prev.Code != r.Code || prev.Token != r.Token {
		o.env.fail("response to request %d of %v: got %v (token %d), want %v (token %d)",
			seq, ref, r.Code, r.Token, prev.Code, prev.Token)
	}
}

// checkSession checks that the client's session has not ended while the client considers it valid.
// A session without holds may be closed before its client is notified. An immediate break can have
// ended its last hold without that client's knowledge.
func (p *clientProcess) checkSession() {
	ref, ok := p.core.Ref()
	if !ok || !p.isSessionValid() {
		return
	}
	// Clients are not notified when all nodes are lost, so a session that a restore has ended
	// (Forgotten) may still appear valid. That is safe, because the restored cluster grants no
	// locks until the clients' validity deadlines have passed.
	o := p.env.oracle
	hasHolds := slices.ContainsFunc(p.holds, func(h *localHold) bool { return !o.forceBrokenTokens[h.token] })
	if reason, ended := o.endReasons[sessionRef(ref)]; ended && reason != locktable.Forgotten &&
		(reason != locktable.Closed || hasHolds) {
		until, _ := p.core.ValidUntil()
		p.env.fail("client %d considers session %x@%d valid for another %v, but it ended with reason %v",
			p.id, ref.ID[8:], ref.Index,
			until-p.clock.readAt(p.env.now), reason)
	}
}

// checkKeepAliveResponse checks a leader's response to a keepalive and records a confirmed renewal.
func (o *oracle) checkKeepAliveResponse(resp session.Response) {
	if _, opened := o.renewalPeriods[resp.Life]; resp.Verdict == session.Unknown && opened &&
		o.endReasons[resp.Life] == locktable.NotEnded {
		o.env.fail("leader reported live session %v as unknown", resp.Life)
	}
	p := o.env.sessionOwner(resp.Life)
	if resp.Verdict != session.Renewed || p == nil {
		return
	}
	if sent, ok := p.keepAliveSent[clientRef(resp.Life)][resp.Number]; ok {
		o.lastConfirmedKeepAlive[resp.Life] = max(o.lastConfirmedKeepAlive[resp.Life], sent)
	}
}
