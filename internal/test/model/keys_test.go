package model_test

import (
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// useVersion6 reports whether to use a feature of cluster version 6, which it does about one time
// in n. It rarely does so at an older version, where the command must be rejected.
func (h *history) useVersion6(t *rapid.T, label string, n int) bool {
	if h.model.Version() < locktable.VersionKeys {
		n *= 10
	}
	return h.usesKeys && randomInt(t, label, n) == 1
}

// keyCommand returns an UpdateKeys, a delayed release, or a command that sets up one of them.
func (h *history) keyCommand(t *rapid.T) locktable.Command {
	name := h.randomName(t)
	holder := h.randomHolder(t, name)
	switch n := randomInt(t, "key action", 11); {
	case holder.Lease != (session.ID{}) && n == 10:
		return &locktable.Break{Name: name, Token: holder.Token, Grace: 20 * time.Second}
	case holder.Token == 0 && n > 7:
		return &locktable.Acquire{
			Request: h.request(t), Names: []string{name}, Mode: locktable.Exclusive,
			LeaseID: h.randomLeaseID(t), LeaseTTL: 30 * time.Second,
		}
	case holder.IsKey && n > 7:
		return &locktable.Acquire{
			Request: h.request(t), Names: []string{name}, Mode: locktable.Exclusive, Wait: locktable.Forever,
		}
	case holder.Lease != (session.ID{}) && n > 7:
		return &locktable.TakeLease{
			Name: name, ID: holder.Lease, Token: holder.Token, NewID: h.randomLeaseID(t), TTL: h.randomLeaseTTL(t),
		}
	case holder.IsKey && n == 7:
		return &locktable.SetValue{
			Request: h.request(t), Name: name, Token: holder.Token, LeaseID: holder.Lease, Value: []byte{7},
		}
	case holder.IsKey && n == 6, !holder.IsKey && holder.Lease != (session.ID{}) && n > 1, n == 5 && holder.Token == 0:
		after := pick(t, "after", []time.Duration{
			time.Second, time.Second, time.Millisecond, 10 * time.Second, 0,
			locktable.MaxLeaseTTL, locktable.MaxLeaseTTL + 1,
		})
		return &locktable.ReleaseLease{Name: name, ID: holder.Lease, Token: holder.Token, After: after}
	}
	c := &locktable.UpdateKeys{Request: h.request(t)}
	for _, name := range pick(t, "key names", [][]string{
		{"a"}, {"b"}, {"a"}, {"b"}, {"c"}, {"a", "b"}, {"b", "a"}, {"c", "a", "b"},
	}) {
		c.Keys = append(c.Keys, h.keyUpdate(t, name))
	}
	if (h.model.Version() >= locktable.VersionKeyGuard || randomInt(t, "early guard", 8) == 1) &&
		randomInt(t, "guard", 2) == 1 {
		h.addGuard(t, c)
	}
	if randomInt(t, "unusual update", 8) == 7 {
		h.distort(t, c)
	}
	return c
}

// addGuard gives c a guard, which usually admits it, and some of the actions that need one.
func (h *history) addGuard(t *rapid.T, c *locktable.UpdateKeys) {
	c.Guard = locktable.KeyGuard{
		Term: h.term, Revision: h.index, Owner: uint64(randomInt(t, "owner", 3)),
		Margin: pick(t, "margin", []time.Duration{0, time.Second, time.Minute}),
	}
	for i := range c.Keys {
		u := &c.Keys[i]
		u.Revision = h.table.Key(u.Name, 0).Revision
		if u.Token == 0 || randomInt(t, "adjust", 2) == 0 {
			continue
		}
		u.Action, u.TTL, u.Value = locktable.KeyConfirm+locktable.KeyAction(randomInt(t, "adjustment", 3)), 0, nil
		if u.Action == locktable.KeyExtend {
			u.TTL = 10 * time.Second
		}
	}
	switch randomInt(t, "unusual guard", 16) {
	case 1:
		c.Received = 1
	case 2:
		c.Guard.Term++
	case 3, 4:
		c.Keys[0].Revision++
	case 6:
		c.Keys[0].Revision = 0
	case 5:
		c.Request = locktable.Request{}
	}
}

// randomHolder returns a holder of the named lock, or the zero Holder if there is none.
func (h *history) randomHolder(t *rapid.T, name string) locktable.Holder {
	if view, _ := h.model.Lock(name); len(view.Holders) > 0 {
		return pick(t, "holder", view.Holders)
	}
	return locktable.Holder{}
}

// keyUpdate returns an update whose condition is the current state of the named lock. The state may
// change before the update is applied, because the clock advances.
func (h *history) keyUpdate(t *rapid.T, name string) locktable.KeyUpdate {
	holder := h.randomHolder(t, name)
	u := locktable.KeyUpdate{Name: name, Token: holder.Token}
	_, u.InUse = h.model.Lock(name)
	const check, put, renew, remove = locktable.KeyCheck, locktable.KeyPut, locktable.KeyRenew, locktable.KeyDelete
	switch {
	case !u.InUse:
		u.Action = pick(t, "action", []locktable.KeyAction{put, put, put, put, check})
	case holder.IsKey, holder.Token != 0 && randomInt(t, "change a native hold", 3) == 2:
		u.Action = pick(t, "action", []locktable.KeyAction{renew, renew, renew, put, remove, check})
	case randomInt(t, "any token", 2) == 1:
		u.Token = 0
	}
	if u.Token != 0 && randomInt(t, "deadline", 2) == 1 {
		if u.Deadline = holder.Until; holder.IsKey && holder.Until == 0 {
			u.Deadline = locktable.Forever
		}
	}
	if u.Action == put || u.Action == renew {
		u.Value = pick(t, "value", [][]byte{{1}, {1}, {2}, nil})
		u.TTL = pick(t, "key ttl", []time.Duration{
			3 * time.Second, time.Second, 500 * time.Millisecond, time.Millisecond, 30 * time.Second,
			locktable.MaxLeaseTTL, locktable.Forever,
		})
	}
	return u
}

// distort gives one field of c a value that is wrong, invalid or at a limit.
func (h *history) distort(t *rapid.T, c *locktable.UpdateKeys) {
	u := &c.Keys[randomInt(t, "position", len(c.Keys))]
	switch randomInt(t, "field", 12) {
	case 0, 1:
		*u = locktable.KeyUpdate{Name: u.Name, Action: locktable.KeyPut, TTL: time.Second}
	case 2:
		u.InUse = !u.InUse
	case 3, 4:
		u.Token = h.randomToken(t)
	case 5, 6:
		u.Deadline = max(u.Deadline-1, 1)
	case 7:
		u.Action = locktable.KeyAction(randomInt(t, "any action", 8))
	case 8:
		u.TTL = pick(t, "any ttl", []time.Duration{0, time.Millisecond - 1, locktable.MaxLeaseTTL + 1})
	case 9:
		u.Value = make([]byte, 2048+randomInt(t, "excess", 2))
	case 10:
		c.Metadata = make([]byte, 1024+randomInt(t, "excess", 2))
	default:
		c.Keys = pick(t, "keys", [][]locktable.KeyUpdate{nil, {*u, *u}, {{Name: "\n"}}})
	}
}

var keyScenarios = map[string]scenario{
	"key is created": withKeyUpdate(locktable.KeyPut, func(u locktable.KeyUpdate, _ locktable.View) bool {
		return !u.InUse
	}),
	"key without a deadline": withKeyUpdate(locktable.KeyPut, func(u locktable.KeyUpdate, _ locktable.View) bool {
		return u.TTL == locktable.Forever
	}),
	"key is replaced ahead of a waiter": withKeyUpdate(locktable.KeyPut, hasWaiters),
	"key is deleted ahead of a waiter":  withKeyUpdate(locktable.KeyDelete, hasWaiters),
	"broken key is renewed":             withKeyUpdate(locktable.KeyRenew, isBeingBroken),
	"broken key is deleted":             withKeyUpdate(locktable.KeyDelete, isBeingBroken),
	"key is confirmed":                  withKeyUpdate(locktable.KeyConfirm, isAnyUpdate),
	"key is extended":                   withKeyUpdate(locktable.KeyExtend, isAnyUpdate),
	"key is trimmed":                    withKeyUpdate(locktable.KeyTrim, isAnyUpdate),
	"key is shortened": withKeyUpdate(locktable.KeyRenew, func(u locktable.KeyUpdate, _ locktable.View) bool {
		return u.Deadline == locktable.Forever && u.TTL != locktable.Forever
	}),
	"native hold is checked": withKeyUpdate(locktable.KeyCheck, func(u locktable.KeyUpdate, v locktable.View) bool {
		return u.Token != 0 && !v.Holders[0].IsKey
	}),
	"several keys are put": func(s appliedEntry) bool {
		_, ok := s.cmd.(*locktable.UpdateKeys)
		return ok && s.isNewSuccess() && s.reply.Token != 0 && s.reply.Token < s.h.model.LastToken()
	},
	"duplicate of a successful UpdateKeys": func(s appliedEntry) bool {
		_, ok := s.cmd.(*locktable.UpdateKeys)
		return ok && s.reply.Code == locktable.OK && s.reply.Index < s.h.index
	},
	"late duplicate of an UpdateKeys":     withReply[*locktable.UpdateKeys](locktable.Stale),
	"UpdateKeys with a failed condition":  withReply[*locktable.UpdateKeys](locktable.NotHeld),
	"UpdateKeys of a native hold":         withReply[*locktable.UpdateKeys](locktable.WrongKind),
	"UpdateKeys of another account's key": withReply[*locktable.UpdateKeys](locktable.Held),
	"UpdateKeys of a broken key":          withReply[*locktable.UpdateKeys](locktable.BeingBroken),
	"UpdateKeys during an embargo":        withReply[*locktable.UpdateKeys](locktable.Embargo),
	"UpdateKeys exceeds a quota":          withReply[*locktable.UpdateKeys](locktable.HoldQuota),
	"key expires":                         withKeyEnd(locktable.Expired),
	"key is broken":                       withKeyEnd(locktable.Broken),
	"UpdateKeys before version 6": func(s appliedEntry) bool {
		_, ok := s.cmd.(*locktable.UpdateKeys)
		return ok && s.h.model.Version() == locktable.VersionMinHold
	},
	"ReleaseLease of a key": func(s appliedEntry) bool {
		c, ok := s.cmd.(*locktable.ReleaseLease)
		return ok && s.holderBefore(c.Name, c.Token).IsKey && c.ID == s.holderBefore(c.Name, c.Token).Lease
	},

	"short lease is granted": func(s appliedEntry) bool {
		a, ok := s.cmd.(*locktable.Acquire)
		return ok && s.reply.Code == locktable.Granted && a.LeaseTTL > 0 && a.LeaseTTL < time.Second
	},
	"short lease is queued": func(s appliedEntry) bool {
		a, ok := s.cmd.(*locktable.Acquire)
		return ok && s.reply.Code == locktable.Queued && a.LeaseTTL > 0 && a.LeaseTTL < time.Second
	},
	"short renewal": func(s appliedEntry) bool {
		c, ok := s.cmd.(*locktable.RenewLease)
		return ok && s.reply.Code == locktable.OK && c.TTL < time.Second
	},
	"short takeover": func(s appliedEntry) bool {
		c, ok := s.cmd.(*locktable.TakeLease)
		return ok && s.reply.Code == locktable.Granted && c.TTL < time.Second
	},
	"delayed release shortens a lease": withDelayedRelease(func(deadline time.Duration, old locktable.Holder) bool {
		return deadline != 0 && deadline < old.Until
	}),
	"delayed release keeps the deadline": withDelayedRelease(func(deadline time.Duration, old locktable.Holder) bool {
		return deadline == old.Until
	}),
	"delayed release of a broken lease": withDelayedRelease(func(_ time.Duration, old locktable.Holder) bool {
		return old.Broken != nil
	}),
}

func isAnyUpdate(locktable.KeyUpdate, locktable.View) bool { return true }

func hasWaiters(_ locktable.KeyUpdate, v locktable.View) bool { return len(v.Waiters) > 0 }

func isBeingBroken(_ locktable.KeyUpdate, v locktable.View) bool { return v.Holders[0].Broken != nil }

// isNewSuccess reports whether the entry succeeded and is not a duplicate.
func (s appliedEntry) isNewSuccess() bool {
	return s.reply.Code == locktable.OK && s.reply.Index == s.h.index
}

// holderBefore returns a holder as it was before the entry, or the zero Holder.
func (s appliedEntry) holderBefore(name string, token uint64) locktable.Holder {
	holders := s.h.before[name].Holders
	if i := slices.IndexFunc(holders, func(h locktable.Holder) bool { return h.Token == token }); i >= 0 {
		return holders[i]
	}
	return locktable.Holder{}
}

// withKeyUpdate matches a successful update. The view shows the lock before the entry.
func withKeyUpdate(action locktable.KeyAction, match func(locktable.KeyUpdate, locktable.View) bool) scenario {
	return func(s appliedEntry) bool {
		c, ok := s.cmd.(*locktable.UpdateKeys)
		return ok && s.isNewSuccess() && slices.ContainsFunc(c.Keys, func(u locktable.KeyUpdate) bool {
			return u.Action == action && s.holderBefore(u.Name, u.Token).Token == u.Token &&
				match(u, s.h.before[u.Name])
		})
	}
}

func withKeyEnd(reason locktable.EndReason) scenario {
	return func(s appliedEntry) bool {
		return slices.ContainsFunc(s.effects, func(e locktable.Effect) bool {
			return e.Kind == locktable.Revoked && e.How == reason && s.holderBefore(e.Name, e.Token).IsKey
		})
	}
}

func withDelayedRelease(match func(deadline time.Duration, old locktable.Holder) bool) scenario {
	return func(s appliedEntry) bool {
		c, ok := s.cmd.(*locktable.ReleaseLease)
		return ok && c.After > 0 && s.isNewSuccess() && match(s.reply.Deadline, s.holderBefore(c.Name, c.Token))
	}
}
