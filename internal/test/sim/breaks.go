package sim

import (
	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// useAdvancedFeature randomly decides whether a worker uses a feature such as a break or a
// priority. It returns false after the faults end, so that every worker can acquire a lock.
func (env *environment) useAdvancedFeature() bool {
	return env.opts.advancedRate > 0 && !env.faultsEnded && env.chance(env.opts.advancedRate)
}

// breakHold sends a request to break (forcibly end) a random hold, as an operator would. It prefers
// the hold of an unreachable client.
func (p *clientProcess) breakHold() {
	env := p.env
	names := env.oracle.table.Names("")
	if len(names) == 0 {
		return
	}
	name := names[env.rand.IntN(len(names))]
	v, _ := env.oracle.table.Lock(name, 1<<10)
	if len(v.Holders) == 0 {
		return
	}
	token := v.Holders[env.rand.IntN(len(v.Holders))].Token
	if hold := env.unreachableHold(); hold != nil {
		name, token = hold.job.names[0], hold.token
	}
	cmd := &locktable.Break{
		Name:  name,
		Token: token,
		Grace: env.randomDuration(0, 2*env.opts.ttl),
		Now:   env.rand.IntN(4) == 0,
	}
	if env.rand.IntN(2) == 0 {
		cmd.Grace /= 20
	}
	env.oracle.brokenTokens[token] = true
	if cmd.Now {
		env.oracle.forceBrokenTokens[token] = true
	}
	p.call(sessionlessRequest{command: cmd}, func(resp *sessionlessResponse) {
		if resp.reply.Code == locktable.OK {
			env.countEvent("break")
		}
	})
}

// unreachableHold returns a hold of a paused or disconnected client, or nil if there is none. Such
// holds are the hardest to break safely, because the holder cannot be notified.
func (env *environment) unreachableHold() *localHold {
	for _, p := range env.processes {
		if len(p.holds) > 0 && (p.pausedUntil > env.now || (p.conns[0] == nil && p.conns[1] == nil)) {
			return p.holds[env.rand.IntN(len(p.holds))]
		}
	}
	return nil
}

// handleBreak records that one of the client's holds is being broken or has been ended by a break.
func (p *clientProcess) handleBreak(e clientcore.Effect) {
	env := p.env
	switch e := e.(type) {
	case clientcore.Breaking:
		env.countEvent("break notification received")
		for _, hold := range p.holds {
			if hold.call == e.Call {
				hold.breakDeadline = e.Until
			}
		}
	case clientcore.Ended:
		if !env.oracle.brokenTokens[e.Token] {
			env.fail("client %d: hold with token %d ended, but no break was requested", p.id, e.Token)
		}
		p.removeHold(e.Call)
		if !e.NeedsRelease { // otherwise the worker releases the hold
			env.countEvent("hold broken")
			p.finishCall(e.Call)
		}
	}
}

// sendRevocations sends a session's revocations and pending breaks to a newly subscribed
// connection.
func (srv *server) sendRevocations(c *clientConn, id session.ID) {
	srv.replica.View(func(t *locktable.Table) {
		for r := range t.Revocations(id) {
			srv.countEvent("revocation sent on a new connection")
			c.sendToClient(clientcore.Revoked{Ref: clientRef(r.Session), Token: r.Token})
		}
		for b := range t.BrokenOf(id) {
			srv.countEvent("break notification sent on a new connection")
			c.sendToClient(clientcore.Revoked{
				Ref: clientRef(b.Session), Token: b.Token, Pending: true, Grace: b.Grace,
			})
		}
	})
}

// notifyRevoked notifies the subscribers of a session that one of its holds is being broken or has
// been revoked.
func (srv *server) notifyRevoked(e locktable.Effect, table *locktable.Table) {
	m := clientcore.Revoked{Ref: clientRef(e.Session), Token: e.Token, ClusterTime: table.Clock()}
	if e.Kind == locktable.Breaking {
		b, _ := table.BreakOf(e.Name, e.Token)
		m.Pending, m.Grace = true, b.Grace
	}
	for _, c := range srv.subscribers[e.Session.ID] {
		c.sendToClient(m)
	}
}

// endBroken proposes the commands that end broken holds whose deadline has passed.
func (srv *server) endBroken(ends []*locktable.EndBroken) {
	core := srv.core
	for _, end := range ends {
		srv.proposeInternal(core, end, func(error) { core.EndBrokenDone(srv.node.Clock(), end.Token) })
	}
}

// reliesOn reports whether p considers hold valid and the mutual exclusion guarantee applies to the
// hold. The guarantee does not apply after an immediate break, which does not wait for the holder
// to stop.
func (o *oracle) reliesOn(p *clientProcess, hold *localHold) bool {
	return !o.forceBrokenTokens[hold.token] && p.isHoldValid(hold)
}

// checkRevoked fails the run if a client still relies on a hold one TTL after a break ended that
// hold.
func (o *oracle) checkRevoked(p *clientProcess, hold *localHold) {
	if at, ok := o.revokedAt[hold.token]; ok && o.env.now > at+o.env.opts.ttl && p.isHoldValid(hold) {
		o.env.fail("client %d still holds token %d, which was revoked %v ago", p.id, hold.token, o.env.now-at)
	}
}
