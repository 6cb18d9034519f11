package sim

import (
	"slices"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// reply checks the reply to a request (invariant 6).
func (t *judge) reply(cmd locktable.Command, r locktable.Reply) {
	if take, ok := cmd.(*locktable.TakeLease); ok && r.Code == locktable.Granted && r.Token > t.token {
		t.takenOver(take, r.Token)
	}
	q := requestOf(cmd)
	if q == nil {
		return
	}
	name := requestName{q.Session, q.Seq}
	switch r.Code { //nolint:exhaustive // what is not named is an outcome
	case locktable.SessionUnknown, locktable.Stale:
		return // no outcome; a client that is waiting for one is checked by who gets it
	case locktable.Queued:
		if c, ok := cmd.(*locktable.Acquire); ok && t.asked[name] == nil {
			t.asked[name] = c
		}
		if o, ok := t.outcomes[name]; ok {
			t.w.fail("request %d of %v is queued, and it ended with %d", q.Seq, q.Session, o.Code)
		}
		return
	}
	was, repeat := t.outcomes[name]
	if repeat && (was.Code != r.Code || was.Token != r.Token) {
		t.w.fail("request %d of %v ends with %d (token %d), and it ended with %d (token %d)", q.Seq, q.Session, r.Code, r.Token,
			was.Code, was.Token)
		return
	}
	t.outcomes[name] = r
	switch c := cmd.(type) {
	case *locktable.Acquire:
		if !repeat && r.Code == locktable.Granted {
			t.granted(name, c, r.Token)
		}
	case *locktable.Release:
		if t.model.Retained(c.Token) {
			t.w.hit("hold retained")
		}
	case *locktable.Cancel:
		t.cancelled(requestName{q.Session, c.Target}, r)
	}
}

// cancelled checks that a request that was told to be cancelled is not granted, before or after.
func (t *judge) cancelled(target requestName, r locktable.Reply) {
	was, ok := t.outcomes[target]
	switch {
	case r.Code == locktable.Cancelled && ok && was.Code == locktable.Granted:
		t.w.fail("request %d of %v is cancelled, and it was granted", target.seq, target.life)
	case r.Code == locktable.Cancelled && !ok:
		t.outcomes[target] = r
	}
}

func (t *judge) effect(e locktable.Effect) {
	switch e.Kind {
	case locktable.Ended:
		t.end(e)
	case locktable.WaitOver:
		name := requestName{e.Session, e.Seq}
		if o, ok := t.outcomes[name]; ok && (o.Code != e.Reply.Code || o.Token != e.Reply.Token) {
			t.w.fail("wait %d of %v ends with %d, and it ended with %d", e.Seq, e.Session, e.Reply.Code, o.Code)
			return
		}
		t.outcomes[name] = e.Reply
		c := t.asked[name]
		if c == nil {
			t.w.fail("nobody waits as %d of %v", e.Seq, e.Session)
			return
		}
		if e.Reply.Code == locktable.Granted {
			t.granted(name, c, e.Reply.Token)
		}
	case locktable.Opened:
		if t.ended[e.Session] == locktable.Forgotten {
			// A cluster that is lost had opened it with an entry of the same index, and its client, which never heard of that, asked again.
			delete(t.ended, e.Session)
		}
		terms, _, _ := t.table.Session(e.Session)
		t.spans[e.Session] = terms.TTL
		if terms.Grace > 0 {
			t.spans[e.Session] = min(terms.TTL, terms.Grace)
		}
	case locktable.Revoked:
		t.revoked(e)
	case locktable.Changed, locktable.Breaking, locktable.Nominated, locktable.SuccessorReady:
	}
}

// revoked records when a session hold is revoked, and checks that no lease expires early
// (invariant 7).
func (t *judge) revoked(e locktable.Effect) {
	if e.Session != (session.Life{}) && t.table.Version() >= locktable.VersionMinHold {
		t.revokedAt[e.Token] = t.w.now
	}
	if e.Session != (session.Life{}) || e.How != locktable.Expired {
		return
	}
	t.w.hit("lease ran out")
	if until := t.leases[e.Token]; t.w.now < until {
		t.w.fail("the lease %d of %s runs out %v early", e.Token, e.Name, until-t.w.now)
	}
}

// renewedLease notes that the renewal of a lease was confirmed, and until when it lasts at least.
func (t *judge) renewedLease(token uint64, sent, ttl time.Duration) {
	t.leases[token] = max(t.leases[token], sent+ttl-ttl/100)
}

// end checks the end of a session (invariants 1 and 7).
func (t *judge) end(e locktable.Effect) {
	w, life := t.w, e.Session
	if how, ok := t.ended[life]; ok {
		w.fail("%v ends twice, the first time by %d", life, how)
	}
	t.ended[life] = e.How
	w.tracef("%x@%d ends by %d", life.ID[8:], life.Index, e.How)
	if e.How != locktable.Expired {
		return
	}
	w.hit("expired")
	span := t.spans[life]
	if sent, ok := t.renewed[life]; ok && w.now < sent+span-span/100 {
		w.fail("%v expires %v after the sending of a KeepAlive that was confirmed", life, w.now-sent)
	}
	if p := w.owner(life); p != nil {
		p.check()
	}
}

// owner returns the program a session belongs to, nil if it is dead.
func (w *world) owner(life session.Life) *program {
	p := w.programs[int(life.ID[8])]
	if !p.alive || byte(p.boot) != life.ID[9] {
		return nil
	}
	return p
}

// granted checks a grant to a request (invariants 1, 2 and 3).
func (t *judge) granted(name requestName, c *locktable.Acquire, token uint64) {
	if how, ok := t.ended[name.life]; ok {
		t.w.fail("request %d is granted to %v, which ended by %v", name.seq, name.life, how)
	}
	t.raise(token)
	for _, n := range c.Names {
		t.alone(n, token, c.Mode, int(c.Limit))
	}
}

// takenOver checks a grant of a lease to another owner.
func (t *judge) takenOver(c *locktable.TakeLease, token uint64) {
	t.raise(token)
	v, _ := t.table.Lock(c.Name, 1<<10)
	for _, h := range v.Holders {
		if h.Token == token {
			for _, n := range h.Names {
				t.alone(n, token, h.Mode, int(v.Limit))
			}
		}
	}
}

// raise checks that tokens rise (invariant 2).
func (t *judge) raise(token uint64) {
	if token <= t.token {
		t.w.fail("token %d is granted after %d", token, t.token)
	}
	t.token = token
}

// alone checks that nobody is sure to hold a lock who keeps out the one who is granted it now (invariant 1).
func (t *judge) alone(name string, token uint64, mode locktable.Mode, limit int) {
	slots := 1
	meets := func(p *program, by uint64, j *job) {
		if by == token || !slices.Contains(j.names, name) {
			return
		}
		slots++
		if mode == locktable.Exclusive || j.mode == locktable.Exclusive || mode == locktable.Slot && slots > limit {
			t.w.fail("%s is granted by token %d, and program %d believes to hold it by token %d", name, token, p.id, by)
		}
	}
	for _, p := range t.w.programs {
		for _, b := range p.holds {
			if t.sureOf(p, b) {
				meets(p, b.token, &b.job)
			}
		}
		for _, l := range p.leases {
			if p.has(l) && !t.taken[l.token] {
				meets(p, l.token, &l.job)
			}
		}
	}
}

// beliefs checks that nothing a client holds and knows of is silently gone (invariant 5).
func (t *judge) beliefs() {
	there := func(p *program, token uint64, j *job) {
		if j.cluster != t.clusters {
			return // the cluster that granted it is lost
		}
		for _, n := range j.names {
			if t.table.CheckToken(n, token).Validity != locktable.Valid {
				t.w.fail("program %d holds %s by token %d, and the table does not know of it", p.id, n, token)
			}
		}
	}
	for _, p := range t.w.programs {
		for _, b := range p.holds {
			t.checkRevoked(p, b)
			if t.sureOf(p, b) {
				there(p, b.token, &b.job)
			}
		}
		for _, l := range p.leases {
			if p.has(l) && !t.taken[l.token] {
				there(p, l.token, &l.job)
			}
		}
	}
}

// answered checks an answer that a node gives to a request: what it tells is committed, and is the one outcome (invariants 5 and 6).
func (t *judge) answered(life session.Life, seq uint64, r locktable.Reply) {
	name := requestName{life, seq}
	switch r.Code { //nolint:exhaustive // what is not named is an outcome
	case locktable.SessionUnknown:
		if _, opened := t.spans[life]; opened && t.ended[life] == locktable.NotEnded {
			t.w.fail("%v is said to be unknown, and lives", life)
		}
		return
	case locktable.Stale:
		return
	case locktable.Queued:
		if t.asked[name] == nil {
			t.w.fail("request %d of %v is said to wait, and nobody knows of it", seq, life)
		}
		return
	}
	if was, ok := t.outcomes[name]; !ok || was.Code != r.Code || was.Token != r.Token {
		t.w.fail("request %d of %v is answered with %v (token %d), and it ended with %v (token %d)", seq, life, r.Code, r.Token, was.Code, was.Token)
	}
}

// check checks what a program believes of its session: as long as it believes it valid, it has not expired. Who holds nothing may be taken for
// dead, and hears of it later.
func (p *program) check() {
	l, ok := p.core.Life()
	if !ok || !p.valid() {
		return
	}
	// Of the loss of all nodes nobody tells a client: its validity runs out while the next cluster grants nothing.
	if how, ended := p.w.judge.ended[sessionLife(l)]; ended && how != locktable.Forgotten && (how != locktable.Closed || len(p.holds) > 0) {
		until, _ := p.core.ValidUntil()
		p.w.fail("program %d believes %x@%d to be valid for another %v, and it ended by %v", p.id, l.ID[8:], l.Index,
			until-p.clock.at(p.w.now), how)
	}
}

// confirmed notes what a leader confirms.
func (t *judge) confirmed(a session.Answer) {
	if _, opened := t.spans[a.Life]; a.Verdict == session.Unknown && opened && t.ended[a.Life] == locktable.NotEnded {
		t.w.fail("a leader says that %v is unknown, and it lives", a.Life)
	}
	p := t.w.owner(a.Life)
	if a.Verdict != session.Renewed || p == nil {
		return
	}
	if sent, ok := p.beats[clientLife(a.Life)][a.Number]; ok {
		t.renewed[a.Life] = max(t.renewed[a.Life], sent)
	}
}
