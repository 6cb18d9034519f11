package sim

import (
	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// steers draws whether somebody steers now. In the end nobody does, as everybody is to get what he asks for.
func (w *world) steers() bool { return w.opts.steer > 0 && !w.healed && w.chance(w.opts.steer) }

// breakHold breaks somebody's hold, as an operator would who has looked at the lock.
func (p *program) breakHold() {
	w := p.w
	names := w.judge.table.Names("")
	if len(names) == 0 {
		return
	}
	name := names[w.rand.IntN(len(names))]
	v, _ := w.judge.table.Lock(name, 1<<10)
	if len(v.Holders) == 0 {
		return
	}
	token := v.Holders[w.rand.IntN(len(v.Holders))].Token
	if silent := w.silent(); silent != nil {
		name, token = silent.job.names[0], silent.token
	}
	b := &locktable.Break{Name: name, Token: token, Grace: w.between(0, 2*w.opts.ttl), Now: w.rand.IntN(4) == 0}
	if w.rand.IntN(2) == 0 {
		b.Grace /= 20
	}
	w.judge.broken[token] = true
	if b.Now {
		w.judge.taken[token] = true
	}
	p.request(outside{command: b}, func(t *outsideReply) {
		if t.reply.Code == locktable.OK {
			w.hit("break")
		}
	})
}

// silent returns a hold of a program that nobody can tell anything, nil if there is none: the hardest to break.
func (w *world) silent() *belief {
	for _, p := range w.programs {
		if len(p.holds) > 0 && (p.paused > w.now || p.conns[0] == nil && p.conns[1] == nil) {
			return p.holds[w.rand.IntN(len(p.holds))]
		}
	}
	return nil
}

// broken notes that somebody breaks a hold, or has ended it.
func (p *program) broken(e clientcore.Effect) {
	w := p.w
	switch e := e.(type) {
	case clientcore.Breaking:
		w.hit("told of a break")
		for _, b := range p.holds {
			if b.call == e.Call {
				b.until = e.Until
			}
		}
	case clientcore.Ended:
		if !w.judge.broken[e.Token] {
			w.fail("program %d: the hold of token %d was ended by nobody", p.id, e.Token)
		}
		p.forget(e.Call)
		if !e.Release { // else its worker gives it back
			w.hit("hold broken")
			p.done(e.Call)
		}
	}
}

// tellBroken sends a session's revocations and pending breaks to a connection that is new to it.
func (n *server) tellBroken(c *client, id session.ID) {
	n.replica.View(func(t *locktable.Table) {
		for r := range t.Revocations(id) {
			n.hit("revocation sent on a new connection")
			c.tell(clientcore.Revoked{Life: clientLife(r.Session), Token: r.Token})
		}
		for b := range t.BrokenOf(id) {
			n.hit("told of a break over a new connection")
			c.tell(clientcore.Revoked{Life: clientLife(b.Session), Token: b.Token, Pending: true, Grace: b.Grace})
		}
	})
}

// revoked tells those who named its session that a hold is broken, or was ended.
func (n *server) revoked(e locktable.Effect, table *locktable.Table) {
	m := clientcore.Revoked{Life: clientLife(e.Session), Token: e.Token, Cluster: table.Clock()}
	if e.Kind == locktable.Breaking {
		b, _ := table.BreakOf(e.Name, e.Token)
		m.Pending, m.Grace = true, b.Grace
	}
	for _, c := range n.listen[e.Session.ID] {
		c.tell(m)
	}
}

// endBroken proposes the ends of broken holds whose time is over.
func (n *server) endBroken(ends []*locktable.EndBroken) {
	r := n.core
	for _, end := range ends {
		n.own(r, end, func(error) { r.EndBrokenOver(n.node.Clock(), end.Token) })
	}
}

// sureOf reports whether a program is sure to have what a token was granted for, and nobody has taken it from it without a word.
func (t *judge) sureOf(p *program, b *belief) bool { return !t.taken[b.token] && p.sure(b) }

// checkRevoked fails if a program still relies on a hold one TTL after a break ended it.
func (t *judge) checkRevoked(p *program, b *belief) {
	if at, ok := t.revokedAt[b.token]; ok && t.w.now > at+t.w.opts.ttl && p.sure(b) {
		t.w.fail("program %d still holds token %d, which was revoked %v ago", p.id, b.token, t.w.now-at)
	}
}

// fit leaves out of a request what needs a newer cluster version than this node knows of. It reports false if nothing is left.
func (n *server) fit(cmd locktable.Command) bool {
	var version uint64
	n.replica.View(func(t *locktable.Table) { version = t.Version() })
	if a, ok := cmd.(*locktable.Acquire); ok && locktable.Needs(a) > version {
		a.MinHold = 0 // a real client would fall back to a lease
		if locktable.Needs(a) > version {
			a.Priority, a.Parent = 0, 0
		}
	}
	return locktable.Needs(cmd) <= version
}
