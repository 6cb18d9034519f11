package sim

import (
	"slices"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/locktable"
)

// sessionlessRequest is a request that does not belong to a session: a lease command, a break, or a
// token check.
type sessionlessRequest struct {
	number  uint64            // identifies the attempt
	command locktable.Command // nil for a token check
	tokens  []lockToken
}

// sessionlessResponse is the response to a sessionlessRequest.
type sessionlessResponse struct {
	number uint64
	retry  bool // the outcome is unknown
	reply  locktable.Reply
	checks []locktable.Check
	index  uint64 // log index at which the tokens were checked
}

// lockToken is a fencing token together with the name of its lock.
type lockToken struct {
	name  string
	token uint64
}

// sessionlessCall tracks a sessionlessRequest across retries. The times and the index describe the
// current attempt.
type sessionlessCall struct {
	msg          sessionlessRequest
	sentAt       time.Duration // send time in virtual time
	sentBootTime time.Duration // send time on the client's boot clock
	minIndex     uint64        // last committed index at the send time
	onResponse   func(*sessionlessResponse)
	number       uint64 // 0 if the client had no connection
}

// attemptTimeout is the time after which a sessionless request is retried.
const attemptTimeout = 700 * time.Millisecond

// call sends msg on any open connection, retrying until it receives a response, and passes the
// response to onResponse.
func (p *clientProcess) call(msg sessionlessRequest, onResponse func(*sessionlessResponse)) {
	p.attempt(&sessionlessCall{msg: msg, onResponse: onResponse})
}

func (p *clientProcess) attempt(call *sessionlessCall) {
	env := p.env
	slot := env.rand.IntN(2)
	if p.conns[slot] == nil {
		slot = 1 - slot
	}
	call.number = 0
	if c := p.conns[slot]; c != nil {
		p.lastAttempt++
		call.number = p.lastAttempt
		msg := call.msg
		msg.number = call.number
		call.sentAt = env.now
		call.sentBootTime = p.bootTime()
		call.minIndex = env.oracle.index()
		p.sessionlessCalls[call.number] = call
		p.transmit(c, &msg)
	}
	number := call.number
	p.after(attemptTimeout, func(time.Duration) {
		if number == 0 || p.sessionlessCalls[number] == call {
			delete(p.sessionlessCalls, number)
			p.attempt(call)
		}
	})
}

// handleSessionlessResponse completes a call. It ignores responses to earlier attempts.
func (p *clientProcess) handleSessionlessResponse(resp *sessionlessResponse) {
	call := p.sessionlessCalls[resp.number]
	if call == nil || resp.retry {
		return // the attempt timer retries the call if necessary
	}
	delete(p.sessionlessCalls, resp.number)
	call.onResponse(resp)
}

// lease is the holder's view of a lease.
type lease struct {
	name  string
	job   job
	token uint64
	ttl   time.Duration
	// validUntil is the validity deadline on the client's boot clock, or 0 before the first
	// confirmed renewal.
	validUntil time.Duration
	// isReleased is set after a delayed release, which any break cuts short.
	isReleased bool
	// mayBeShortened is set if the outcome of a key's renewal is unknown.
	mayBeShortened bool
}

// extend advances the validity deadline after a confirmed renewal. The argument is the time at
// which the renewal was sent. The deadline never moves back.
func (l *lease) extend(sentAt time.Duration) {
	margin := min(l.ttl/10, time.Second)
	l.validUntil = max(l.validUntil, sentAt+l.ttl/100*99-margin)
}

// reliesOnLease reports whether p considers l valid now and no break has voided that guarantee.
func (o *oracle) reliesOnLease(p *clientProcess, l *lease) bool {
	isVoid := o.forceBrokenTokens[l.token] || (l.isReleased && o.brokenTokens[l.token])
	return p.alive && p.bootTime() < l.validUntil && !isVoid
}

// onLeaseGranted starts managing a newly granted lease. The client does not know exactly when the
// lease was granted, so it does not consider the lease valid until the first renewal.
func (wk *worker) onLeaseGranted(e clientcore.Acquired) {
	p, env := wk.p, wk.p.env
	env.stats.Grants++
	l := &lease{name: wk.job.names[0], job: wk.job, token: e.Token, ttl: wk.job.leaseTTL}
	env.tracef("client %d acquires a lease on %v with token %d", p.id, wk.job.names, e.Token)
	delete(p.calls, e.Call)
	if env.faultsEnded {
		wk.grants++
	}
	if wk.abandoned {
		p.releaseLease(l)
	} else {
		p.addLease(l)
	}
	wk.onCallDone(e.Call)
}

// addLease renews l periodically until it is released, handed over or lost.
func (p *clientProcess) addLease(l *lease) {
	p.leases = append(p.leases, l)
	p.renew(l)
}

func (p *clientProcess) removeLease(l *lease) {
	p.leases = slices.DeleteFunc(p.leases, func(other *lease) bool { return other == l })
}

func (p *clientProcess) renew(l *lease) {
	env := p.env
	cluster := env.oracle.incarnations
	call := &sessionlessCall{
		msg: sessionlessRequest{
			command: &locktable.RenewLease{Name: l.name, ID: l.job.leaseID, Token: l.token, TTL: l.ttl},
		},
	}
	call.onResponse = func(resp *sessionlessResponse) {
		if resp.reply.Code == locktable.BeingBroken {
			env.countEvent("renewal of a broken lease rejected")
			p.after(2*l.ttl, func(time.Duration) { p.removeLease(l) }) // valid until it expires
			return
		}
		if resp.reply.Code != locktable.OK {
			env.countEvent("lease lost")
			p.removeLease(l)
			return
		}
		env.countEvent("lease renewed")
		l.job.incarnation = cluster
		l.extend(call.sentBootTime)
		env.oracle.recordLeaseRenewal(l.token, call.sentAt, l.ttl)
		p.after(env.randomDuration(0, l.ttl), func(time.Duration) { p.stepLease(l) })
	}
	p.attempt(call)
}

// stepLease randomly renews, releases, abandons or hands over l.
func (p *clientProcess) stepLease(l *lease) {
	env := p.env
	if !slices.Contains(p.leases, l) {
		return
	}
	switch n := env.rand.IntN(6); {
	case env.oracle.windingDown || n == 0:
		p.removeLease(l)
		p.releaseLease(l)
	case n <= 2 && env.useGatewayFeature():
		p.releaseLeaseAfter(l, env.randomDuration(time.Millisecond, l.ttl))
	case n == 1:
		env.countEvent("lease abandoned")
		p.removeLease(l) // like a job that exits without releasing its lease
	case n == 2:
		p.removeLease(l) // the successor may take the lease over immediately
		env.processes[env.rand.IntN(len(env.processes))].takeOver(l)
	default:
		// Sometimes renew with a shorter TTL, which must not move the deadline back.
		if n == 3 {
			l.ttl = max(min(l.ttl, locktable.MinLeaseTTL), l.ttl/2)
		}
		p.renew(l)
	}
}

func (p *clientProcess) releaseLease(l *lease) {
	p.call(sessionlessRequest{command: &locktable.ReleaseLease{Name: l.name, ID: l.job.leaseID, Token: l.token}},
		func(resp *sessionlessResponse) {
			if resp.reply.Code == locktable.OK {
				p.env.countEvent("lease released")
			}
		})
}

// releaseLeaseAfter releases l with a delay. The client relies on the locks being unavailable for
// that time, and at most until the lease would have expired.
func (p *clientProcess) releaseLeaseAfter(l *lease, delay time.Duration) {
	l.isReleased, l.validUntil = true, min(l.validUntil, p.bootTime()+delay/100*99)
	p.after(delay, func(time.Duration) { p.removeLease(l) })
	cmd := &locktable.ReleaseLease{Name: l.name, ID: l.job.leaseID, Token: l.token, After: delay}
	p.call(sessionlessRequest{command: cmd}, func(resp *sessionlessResponse) {
		if resp.reply.Deadline != 0 {
			p.env.countEvent("lease released with a delay")
		}
	})
}

// takeOver takes over l from its previous holder.
func (p *clientProcess) takeOver(l *lease) {
	env := p.env
	if !p.alive || p.exiting {
		return
	}
	next := *l
	next.job.leaseID, next.validUntil = env.randomID(), 0
	cmd := &locktable.TakeLease{Name: l.name, ID: l.job.leaseID, Token: l.token, NewID: next.job.leaseID, TTL: l.ttl}
	p.post(func(time.Duration) {
		p.call(sessionlessRequest{command: cmd}, func(resp *sessionlessResponse) {
			if resp.reply.Code != locktable.Granted {
				env.countEvent("lease takeover rejected")
				return
			}
			env.countEvent("lease taken over")
			next.token = resp.reply.Token
			p.addLease(&next)
		})
	})
}

// checkTokens queries the validity of one of the client's tokens and of the preceding token, as a
// fenced resource would.
func (p *clientProcess) checkTokens() {
	env := p.env
	if len(p.holds) == 0 {
		return
	}
	hold := p.holds[env.rand.IntN(len(p.holds))]
	call := &sessionlessCall{
		msg: sessionlessRequest{
			tokens: []lockToken{{hold.job.names[0], hold.token}, {hold.job.names[0], hold.token - 1}},
		},
	}
	call.onResponse = func(resp *sessionlessResponse) {
		env.countEvent("tokens checked")
		if resp.index < call.minIndex {
			env.fail("client %d: stale token check at index %d, but index %d was applied before the request was sent",
				p.id, resp.index, call.minIndex)
		}
		if slices.Contains(p.holds, hold) && env.oracle.reliesOn(p, hold) && !env.oracle.predatesRestore(&hold.job) &&
			resp.checks[0].Validity != locktable.Valid {
			env.fail("client %d holds %s with token %d, but the token check returned %v",
				p.id, hold.job.names[0], hold.token, resp.checks[0].Validity)
		}
	}
	p.attempt(call)
}
