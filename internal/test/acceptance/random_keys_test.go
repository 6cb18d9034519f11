package acceptance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/security/access"
)

// protocolSeparator separates the host, the protocol and the optional number of the actor in the
// identity of a key's holder.
const protocolSeparator = "+"

// keyUser is a client of a gateway. It takes, changes and releases a group of keys together, and
// recognizes them by a unique value, as Redis lock libraries do. It relies on a key for the whole
// TTL, without a safety margin.
type keyUser struct {
	*actor
	caller   gateway.Caller
	keyNames []string
	value    string
	ttl      time.Duration
	claims   []*claim
	hold     *httpHold // Validity of all claims.
	// hasPendingChange is set once the outcome of a request is unknown.
	hasPendingChange bool
}

// useKeys takes keys through a gateway, and then changes them a few times.
func (a *actor) useKeys(ctx context.Context) {
	protocol := oneOf(a.rand, gateway.Redis, gateway.Redis, gateway.Kubernetes)
	u := &keyUser{actor: a, caller: gateway.Caller{
		Protocol: protocol, Credential: string(a.credential(a.role)),
		Identity: a.host + protocolSeparator + string(protocol), Host: a.host,
	}}
	for range oneOf(a.rand, 1, 1, 3) {
		// A key on a semaphore's name would make all other requests for that name fail.
		if name := a.pickName(access.Hold); !isSemaphore(name) && !slices.Contains(u.keyNames, name) {
			u.keyNames = append(u.keyNames, name)
		}
	}
	if len(u.keyNames) == 0 {
		return
	}
	for attempt := 1; !u.put(ctx, u.areFree); attempt++ {
		if attempt == 4 || u.hasPendingChange || !pause(ctx, randomDuration(a.rand, 50*time.Millisecond)) {
			return
		}
	}
	if a.rand.IntN(4) > 0 {
		// Keys are too short-lived for other actors to pick them often by chance.
		other := a.fork()
		other.appHost, other.preferredName = oneOf(a.rand, a.hosts...), u.keyNames[0]
		other.deleteForeignHold(ctx)
		if a.rand.IntN(3) > 0 {
			other.breakHold(ctx)
			name := other.preferredName
			_ = other.do(ctx, "get", access.See, []string{name}, func(ctx context.Context) error {
				return other.get(ctx, name)
			})
		}
	}
	for range a.rand.IntN(4) {
		pause(ctx, randomDuration(a.rand, min(u.ttl, 300*time.Millisecond)))
		if a.rand.IntN(3) > 0 {
			u.renew(ctx)
		} else if u.hold.setDeadline(time.Now()); u.put(ctx, u.areOwn) {
			a.count("key replaced")
		}
	}
	pause(ctx, randomDuration(a.rand, min(u.ttl, 300*time.Millisecond)))
	if a.rand.IntN(6) > 0 { // Otherwise the keys expire, or an operator breaks them.
		u.hold.setDeadline(time.Now())
		_, ok := u.transact(ctx, "delete keys", u.areOwn, (*gateway.Txn).Delete)
		a.countIf(ok, "key deleted")
	}
}

func (a *actor) keyTTL() time.Duration {
	return oneOf(a.rand, a.shortTTL(), a.shortTTL(), time.Second, gateway.Forever)
}

// keyDeadline returns the time until which a holder relies on a TTL that it requests now.
func keyDeadline(ttl time.Duration) time.Time { return time.Now().Add(min(ttl, maxLeaseTTL)) }

func (u *keyUser) areFree(key gateway.Key) bool { return !key.Held }
func (u *keyUser) areOwn(key gateway.Key) bool  { return string(key.Value) == u.value }

// transact changes every key if all of them meet the condition, and reports whether it did. Each
// transaction uses the gateway of a random host.
func (u *keyUser) transact(
	ctx context.Context, action string, condition func(gateway.Key) bool, change func(*gateway.Txn, string) error,
) (last *gateway.Txn, ok bool) {
	host := oneOf(u.rand, u.appHost, oneOf(u.rand, u.hosts...))
	var mismatch gateway.Key
	err := u.do(ctx, action+" on "+host.host, "", u.keyNames, func(ctx context.Context) error {
		return host.gateway.Do(ctx, &u.caller, func(tx *gateway.Txn) error {
			last, ok = tx, false
			for _, name := range u.keyNames {
				key, err := tx.Get(name)
				if mismatch = key; err != nil || !condition(key) {
					return err
				}
			}
			ok = true
			for _, name := range u.keyNames {
				if err := change(tx, name); err != nil {
					return err
				}
			}
			return nil
		})
	})
	u.checkKeyError(err)
	switch {
	case err == nil && ok:
		u.requirePermission(u.role, access.Hold, action, u.keyNames...)
		u.countIf(host != u.appHost, "key changed through another gateway")
	case err == nil:
		u.countIf(mismatch.Foreign, "gateway finds a foreign hold")
		u.checkKeysLost(action)
	}
	return last, err == nil && ok
}

func (u *keyUser) checkKeyError(err error) {
	switch {
	case errors.Is(err, gateway.ErrOutcomeUnknown):
		u.hasPendingChange = true
		u.count("key change with an unknown outcome")
	case errors.Is(err, client.ErrBroken):
		u.count("change of a broken key rejected")
	case errors.Is(err, client.ErrForbidden) && u.allowed(u.role, access.Hold, u.keyNames...):
		u.fail("wrongly forbidden", u.keyNames[0], "%s: %v: %v", u.caller.Identity, u.keyNames, err)
	}
}

// checkKeysLost is called after a transaction did not find the keys in the expected state. They
// must not all be valid.
func (u *keyUser) checkKeysLost(action string) {
	isBroken := func(c *claim) bool { return u.oracle.grantOf(c.token).broken }
	if u.hold != nil && u.hold.Err() == nil && !slices.ContainsFunc(u.claims, isBroken) {
		u.fail("stale read", u.keyNames[0], "%s did not find %v, which are still valid", action, u.claims)
	}
}

// put gives the keys a new value and new tokens if they meet the condition.
func (u *keyUser) put(ctx context.Context, condition func(gateway.Key) bool) bool {
	value, ttl := fmt.Sprint("k", u.rand.Uint64()), u.keyTTL()
	hold, prevToken := &httpHold{deadline: keyDeadline(ttl)}, u.oracle.newestToken()
	tx, ok := u.transact(ctx, "put keys", condition, func(tx *gateway.Txn, name string) error {
		return tx.Put(name, []byte(value), ttl)
	})
	if !ok {
		return false
	}
	u.count(string(u.caller.Protocol) + " key")
	u.countIf(len(u.keyNames) > 1, "several keys")
	u.countIf(ttl == gateway.Forever, "key without a deadline")
	u.value, u.ttl, u.hold, u.claims = value, ttl, hold, nil
	for _, name := range u.keyNames {
		c := &claim{
			names: []string{name}, mode: client.ModeExclusive, isLease: true, prevToken: prevToken,
			hold: hold, host: u.caller.Identity, token: tx.Token(name), slot: -1, ttl: maxLeaseTTL,
		}
		u.claims = append(u.claims, c)
		u.oracle.register(c)
	}
	return true
}

// renew sets a new TTL, which may shorten the keys.
func (u *keyUser) renew(ctx context.Context) {
	ttl := u.keyTTL()
	deadline := keyDeadline(ttl)
	shortens := deadline.Before(u.hold.ValidUntil())
	if shortens {
		u.hold.setDeadline(deadline)
	}
	if u.hasPendingChange && ttl == gateway.Forever {
		return // This could restore the deadline that the pending change expects.
	}
	_, ok := u.transact(ctx, "renew keys", u.areOwn, func(tx *gateway.Txn, name string) error {
		return tx.SetTTL(name, ttl)
	})
	if ok {
		u.countIf(shortens, "key shortened")
		u.countIf(!shortens, "key extended")
		u.ttl = ttl
		u.hold.setDeadline(deadline)
	}
}

// deleteForeignHold tries to delete a native hold, or a key of another identity, with UpdateKeys.
func (a *actor) deleteForeignHold(ctx context.Context) {
	name := a.pickName(access.Hold)
	live := a.oracle.liveGrants(name)
	if len(live) == 0 || live[0].isKey && a.accountOf(live[0].host) == a.accountOf(a.host) {
		return
	}
	g := live[0]
	err := a.do(ctx, "delete a foreign hold", "", []string{name}, func(ctx context.Context) error {
		_, err := a.client.UpdateKeys(ctx,
			client.KeyUpdate{Name: name, InUse: true, Token: g.token, Action: client.KeyDelete})
		return err
	})
	if err == nil {
		a.fail("foreign hold", name, "%s deleted token %d of %s", a.host, g.token, g.host)
	}
	a.countIf(errors.Is(err, client.ErrWrongKind), "native hold protected from UpdateKeys")
	a.countIf(errors.Is(err, client.ErrForbidden) && a.allowed(a.role, access.Hold, name),
		"key protected from another identity")
}

// breakOrphanedKeys periodically breaks the keys that have neither a deadline nor a holder, as an
// operator would. It returns when ctx ends.
func (a *actor) breakOrphanedKeys(ctx context.Context) {
	for pause(ctx, 500*time.Millisecond) {
		for _, key := range a.oracle.orphanedKeys() {
			// The client leaves a hung node only if the call outlasts its RequestTimeout.
			callCtx, cancel := context.WithTimeout(ctx, 10*time.Second)
			err := a.client.Break(callCtx, key.Name, key.Token, client.BreakOptions{Reason: a.host, Now: true})
			cancel()
			a.trace("client: %s: break orphaned key %s token %d: error %v", a.host, key.Name, key.Token, err)
			a.countIf(err == nil, "orphaned key broken")
		}
	}
}

func (o *oracle) orphanedKeys() (keys []client.NamedToken) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, name := range o.w.names {
		view, _ := o.table.Lock(name, 1)
		h := view.Holders
		isUnlimited := len(h) > 0 && h[0].IsKey && h[0].Until == 0
		if isUnlimited && len(o.validClaims(name)) == 0 && !o.isGatewayResponsible(o.grants[h[0].Token]) {
			keys = append(keys, client.NamedToken{Name: name, Token: h[0].Token})
		}
	}
	return keys
}
