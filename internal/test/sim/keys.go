package sim

import (
	"cmp"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/locktable"
)

// This file simulates gateways and the clients whose keys they hold. The holder of a key relies on
// it for its whole TTL, less only the clock drift, because the clients of other lock protocols keep
// no safety margin. A key is a lease in clientProcess.leases, so the same invariants apply to it.

// useGatewayFeature randomly decides whether to use a key, a short lease or a delayed release.
func (env *environment) useGatewayFeature() bool {
	return env.opts.keyRate > 0 && !env.faultsEnded && env.chance(env.opts.keyRate)
}

// randomShortTTL returns a TTL below one second.
func (env *environment) randomShortTTL() time.Duration {
	const ms = time.Millisecond
	return env.randomDuration(ms, []time.Duration{50 * ms, 300 * ms, 999 * ms}[env.rand.IntN(3)])
}

func (env *environment) randomKeyTTL() time.Duration {
	switch env.rand.IntN(6) {
	case 0:
		return locktable.Forever
	case 1, 2:
		return env.randomDuration(time.Second, env.opts.maxLeaseTTL())
	default:
		return env.randomShortTTL()
	}
}

// keyLifetime returns how long a holder relies on a key with this TTL. The limit lets a restored
// cluster wait until no holder relies on a key that the backup lacks.
func (env *environment) keyLifetime(ttl time.Duration) time.Duration {
	return min(ttl, env.opts.maxLeaseTTL()) / 100 * 99
}

// keyCall is an UpdateKeys request in flight.
type keyCall struct {
	sentBootTime time.Duration // time of the first attempt on the client's boot clock
	incarnation  int           // value of oracle.incarnations at that time
	// onDone receives the reply, whose code is 0 if the outcome is unknown.
	onDone func(*keyCall, locktable.Reply)
}

// updateKeys sends an UpdateKeys request in the process's session.
func (p *clientProcess) updateKeys(
	now time.Duration, keys []locktable.KeyUpdate, onDone func(*keyCall, locktable.Reply),
) {
	if p.exiting {
		return
	}
	id, err := p.core.Do(now, clientcore.Op{Kind: clientcore.OpOther, Body: job{keys: keys}})
	if err != nil {
		p.env.fail("client %d: %v", p.id, err)
		return
	}
	p.keyCalls[id] = &keyCall{p.bootTime(), p.env.oracle.incarnations, onDone}
}

// finishKeyCall completes the call if it is an UpdateKeys request.
func (p *clientProcess) finishKeyCall(e clientcore.Finished) {
	call := p.keyCalls[e.Call]
	if call == nil {
		return
	}
	delete(p.keyCalls, e.Call)
	reply, _ := e.Body.(locktable.Reply)
	if reply.Code == 0 {
		p.env.countEvent("key update with an unknown outcome")
	}
	call.onDone(call, reply)
}

// putKeys tries to create keys on one or two locks. It sometimes also tries to delete a native
// hold, which must fail.
func (p *clientProcess) putKeys(now time.Duration) {
	env := p.env
	names := []string{lockName(0), lockName(1), "lease", "key/0", "key/1", "key/2", "key/3"}
	var keys []locktable.KeyUpdate
	for _, i := range env.rand.Perm(len(names))[:1+env.rand.IntN(2)] {
		u := locktable.KeyUpdate{Name: names[i], Action: locktable.KeyPut, TTL: env.randomKeyTTL()}
		if v, _ := env.oracle.table.Lock(u.Name, 1); len(v.Holders) > 0 && !v.Holders[0].IsKey && env.chance(200) {
			u = locktable.KeyUpdate{Name: u.Name, InUse: true, Token: v.Holders[0].Token, Action: locktable.KeyDelete}
		}
		keys = append(keys, u)
	}
	p.updateKeys(now, keys, func(call *keyCall, r locktable.Reply) { p.addKeys(call, keys, r) })
}

// addKeys starts to manage the keys that a request has put.
func (p *clientProcess) addKeys(call *keyCall, keys []locktable.KeyUpdate, r locktable.Reply) {
	if r.Code != locktable.OK {
		return
	}
	for i, u := range keys {
		if i > 0 {
			p.env.countEvent("several keys put")
		}
		l := &lease{name: u.Name, token: r.Token + uint64(i)}
		l.job = job{names: []string{u.Name}, mode: locktable.Exclusive}
		p.leases = append(p.leases, l)
		p.confirmKey(call, l, u.TTL)
		p.scheduleKeyStep(l)
	}
}

// confirmKey records that the cluster has set the TTL of a key.
func (p *clientProcess) confirmKey(call *keyCall, l *lease, ttl time.Duration) {
	l.ttl, l.job.incarnation = ttl, call.incarnation
	l.validUntil = call.sentBootTime + p.env.keyLifetime(ttl)
}

func (p *clientProcess) scheduleKeyStep(l *lease) {
	p.after(p.env.randomDuration(0, p.env.keyLifetime(l.ttl)/2), func(now time.Duration) { p.stepKey(now, l) })
}

// stepKey randomly deletes, abandons, replaces or renews a key.
func (p *clientProcess) stepKey(now time.Duration, l *lease) {
	env := p.env
	u := locktable.KeyUpdate{Name: l.name, InUse: true, Token: l.token}
	switch n := env.rand.IntN(8); {
	case env.faultsEnded || n == 0:
		p.removeLease(l)
		u.Action = locktable.KeyDelete
		p.updateKeys(now, []locktable.KeyUpdate{u}, func(*keyCall, locktable.Reply) {})
	case n == 1:
		// The holder relies on the key until it expires.
		p.after(env.keyLifetime(l.ttl), func(time.Duration) { p.removeLease(l) })
	case n == 2:
		p.removeLease(l)
		u.Action, u.TTL = locktable.KeyPut, env.randomKeyTTL()
		keys := []locktable.KeyUpdate{u}
		p.updateKeys(now, keys, func(call *keyCall, r locktable.Reply) { p.addKeys(call, keys, r) })
	default:
		p.renewKey(now, l, u)
	}
}

// renewKey sets a new TTL. Half of the requests name the current deadline, and may therefore
// shorten the key.
func (p *clientProcess) renewKey(now time.Duration, l *lease, u locktable.KeyUpdate) {
	env := p.env
	u.Action, u.TTL = locktable.KeyRenew, env.randomKeyTTL()
	if l.mayBeShortened && u.TTL == locktable.Forever {
		// This would restore the deadline that an earlier request, which may still apply, expects.
		u.TTL = env.opts.maxLeaseTTL()
	}
	if v, _ := env.oracle.table.Lock(l.name, 1); len(v.Holders) > 0 && env.chance(500) {
		u.Deadline = cmp.Or(v.Holders[0].Until, locktable.Forever)
		if until := p.bootTime() + env.keyLifetime(u.TTL); until < l.validUntil {
			env.countEvent("key shortened")
			l.validUntil = until
		}
	}
	p.updateKeys(now, []locktable.KeyUpdate{u}, func(call *keyCall, r locktable.Reply) {
		switch r.Code { //nolint:exhaustive // after a rejection, the key keeps its deadline
		case locktable.OK:
			p.confirmKey(call, l, u.TTL)
		case 0:
			l.mayBeShortened = true
		}
		p.scheduleKeyStep(l)
	})
}

// breakOrphanedKeys periodically breaks the keys that have neither a deadline nor a holder, as an
// operator would.
func (env *environment) breakOrphanedKeys() {
	env.runAfter(env.opts.ttl, env.breakOrphanedKeys)
	p := env.processes[env.rand.IntN(len(env.processes))]
	for _, name := range env.oracle.table.Names("") {
		v, _ := env.oracle.table.Lock(name, 1)
		if len(v.Holders) == 0 || !v.Holders[0].IsKey || v.Holders[0].Until != 0 || env.hasLease(v.Holders[0].Token) {
			continue
		}
		cmd := &locktable.Break{Name: name, Token: v.Holders[0].Token, Now: true}
		env.oracle.brokenTokens[cmd.Token], env.oracle.forceBrokenTokens[cmd.Token] = true, true
		p.post(func(time.Duration) {
			p.call(sessionlessRequest{command: cmd}, func(*sessionlessResponse) {
				env.countEvent("orphaned key broken")
			})
		})
	}
}

// hasLease reports whether any client manages the lease or key with this token.
func (env *environment) hasLease(token uint64) bool {
	return slices.ContainsFunc(env.processes, func(p *clientProcess) bool {
		return slices.ContainsFunc(p.leases, func(l *lease) bool { return l.token == token })
	})
}

// checkKeyUpdate checks the first reply to an UpdateKeys request.
func (o *oracle) checkKeyUpdate(c *locktable.UpdateKeys, r locktable.Reply) {
	if r.Code != locktable.OK {
		o.env.countEvent("key update rejected: " + r.Code.String())
		return
	}
	token := r.Token
	for _, u := range c.Keys {
		o.env.countEvent("key " + u.Action.String())
		if u.Action != locktable.KeyPut {
			continue
		}
		if u.InUse {
			o.env.countEvent("key replaced")
		}
		o.checkTokenIncreases(token)
		o.checkMutualExclusion(u.Name, token, locktable.Exclusive, 0)
		token++
	}
}
