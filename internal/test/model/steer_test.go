package model_test

import (
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// steersOneIn says how rare the commands are that steer locks. Before cluster version 3 they are refused.
func (h *history) steersOneIn() int {
	if h.model.Version() < locktable.VersionSteering {
		return 60
	}
	return 2
}

// askForMore adds what a request may say from cluster version 3 on.
func (h *history) askForMore(t *rapid.T, a *locktable.Acquire) {
	a.Priority = pick(t, "priority", []uint8{0, 0, 0, 0, 1, 1, 2, locktable.PriorityMax})
	if a.Mode == locktable.Slot {
		a.Limit += uint32(roll(t, "more slots", 2))
		a.Count = uint32(roll(t, "count", int(a.Limit)+1))
	}
	if roll(t, "parent", 3) > 0 {
		a.Parent = h.token(t)
	}
	switch roll(t, "wrong", 60) {
	case 58:
		a.Priority = locktable.PriorityMax + 1
	case 59:
		a.Count = a.Limit + 1
	}
}

// addMinimum adds a minimum hold time to a third of the requests that may have one, and to a few
// that may not.
func (h *history) addMinimum(t *rapid.T, a *locktable.Acquire) {
	oneIn := 3
	if h.model.Version() < locktable.VersionMinHold || a.LeaseTTL > 0 {
		oneIn = 60
	}
	if roll(t, "minimum", oneIn) == 1 {
		a.MinHold = pick(t, "min hold", []time.Duration{time.Second, 3 * time.Second, 10 * time.Second, time.Minute})
		if roll(t, "too long", 40) == 39 {
			a.MinHold = locktable.MinHoldMax + 1
		}
	}
}

// copyLease sometimes turns a request into a copy of a recent request for a shared or slot lease,
// with the same lease ID.
func (h *history) copyLease(t *rapid.T, a *locktable.Acquire) {
	if h.model.Version() < locktable.VersionAccounts {
		return
	}
	for _, cmd := range slices.Backward(h.past[max(len(h.past)-10, 0):]) {
		b, ok := cmd.(*locktable.Acquire)
		if !ok || b.LeaseTTL == 0 || b.Mode == locktable.Exclusive {
			continue
		}
		if roll(t, "copy", 3) == 2 {
			a.Mode, a.Limit, a.Count, a.LeaseID, a.LeaseTTL = b.Mode, b.Limit, b.Count, b.LeaseID, b.LeaseTTL
			a.Reentrant, a.MinHold = false, 0
			if roll(t, "other names", 3) < 2 {
				a.Names = b.Names
			}
		}
		return
	}
}

// steer draws a command that steers a lock, or that its holder and its waiters answer with. Most of the time it means somebody who is there.
func (h *history) steer(t *rapid.T) locktable.Command {
	name := h.name(t)
	view, _ := h.model.Lock(name)
	switch {
	case view.Limit > 1 && len(view.Waiters) > 0 && roll(t, "fewer", 2) == 1:
		return &locktable.SetSlots{Name: name, Limit: view.Limit - 1}
	case roll(t, "slots", 8) == 7:
		return &locktable.SetSlots{Name: pick(t, "slots of", []string{"c", "c", "c", "c", "c", name}), Limit: uint32(roll(t, "number", 5))}
	}
	holder := locktable.Holder{Token: h.token(t), Session: h.life(t)}
	waiter := locktable.Waiter{Session: h.life(t), Seq: uint64(roll(t, "target", 4))}
	if roll(t, "anybody", 12) != 11 {
		if len(view.Holders) == 0 {
			return h.acquire(t, h.request(t))
		}
		holder = pick(t, "holder", view.Holders)
		if len(view.Waiters) > 0 {
			waiter = pick(t, "waiter", view.Waiters)
		}
	}
	if holder.Lease != (session.ID{}) {
		switch roll(t, "lease", 3) {
		case 0:
			return &locktable.RenewLease{Name: name, ID: holder.Lease, Token: holder.Token, TTL: h.leaseTTL(t)}
		case 1:
			return &locktable.TakeLease{Name: name, ID: holder.Lease, Token: holder.Token, NewID: h.leaseID(t), TTL: h.leaseTTL(t)}
		default:
			return h.breakHold(t, name, holder.Token)
		}
	}
	switch n := roll(t, "steering", 16); {
	case n < 3:
		return h.breakHold(t, name, holder.Token)
	case n < 5 && h.model.Version() >= locktable.VersionSteering:
		return &locktable.EndBroken{Term: h.decidedIn(t), Name: name, Token: holder.Token}
	case n < 8:
		return &locktable.Release{Request: h.requestOf(t, holder.Session), Name: name, Token: holder.Token}
	case len(view.Waiters) == 0 && roll(t, "no waiter", 8) != 7 || roll(t, "one more", 4) == 3:
		a := h.acquire(t, h.requestOf(t, holder.Session))
		if a.Owner = holder.Owner; view.Limit > 0 {
			a.Names, a.Mode, a.Limit, a.Reentrant = []string{name}, locktable.Slot, view.Limit, false
		}
		return a
	case n < 12:
		c := &locktable.Nominate{Request: h.requestOf(t, holder.Session), Name: name, Token: holder.Token}
		if roll(t, "whom", 3) > 0 {
			c.Successor, c.Waiter = waiter.Session.Index, waiter.Seq
		}
		return c
	default:
		return &locktable.Ready{Request: h.requestOf(t, waiter.Session), Target: waiter.Seq}
	}
}

func (h *history) breakHold(t *rapid.T, name string, token uint64) locktable.Command {
	c := &locktable.Break{
		Name: name, Token: token, By: "an operator", Now: roll(t, "now", 4) == 3,
		Grace: pick(t, "grace", []time.Duration{time.Second, 0, 3 * time.Second, 20 * time.Second}),
	}
	switch roll(t, "wrong", 40) {
	case 37:
		c.Grace = locktable.GraceMax + 1
	case 38:
		c.Reason = string(make([]byte, locktable.ReasonMax+1))
	case 39:
		c.By = "\xff"
	}
	return c
}

type shown = func(h *history, cmd locktable.Command, reply locktable.Reply, effects []locktable.Effect) bool

// steering is what 2,000 histories must have shown of the rules for steering locks.
var steering = map[string]shown{
	"a request with a higher priority stands before others": func(h *history, cmd locktable.Command, reply locktable.Reply, _ []locktable.Effect) bool {
		a, ok := cmd.(*locktable.Acquire)
		if !ok || reply.Code != locktable.Queued || reply.Index != h.index {
			return false
		}
		view, _ := h.model.Lock(a.Names[0])
		last := view.Waiters[len(view.Waiters)-1]
		return last.Session != a.Session || last.Seq != a.Seq
	},
	"a hold has several slots": func(_ *history, cmd locktable.Command, reply locktable.Reply, _ []locktable.Effect) bool {
		a, ok := cmd.(*locktable.Acquire)
		return ok && reply.Code == locktable.Granted && a.Count > 1
	},
	"a hold has more slots than there are": func(h *history, cmd locktable.Command, reply locktable.Reply, _ []locktable.Effect) bool {
		a, ok := cmd.(*locktable.Acquire)
		if !ok || reply.Code != locktable.Granted || reply.Index != h.index {
			return false
		}
		view, _ := h.model.Lock(a.Names[0])
		return a.Count > view.Limit
	},
	"a hold has another slot than the first": func(_ *history, _ locktable.Command, reply locktable.Reply, _ []locktable.Effect) bool {
		return reply.Slot > 1
	},
	"a waiter gets another slot than the first": withEffect(func(e locktable.Effect) bool { return e.Reply.Slot > 1 }),
	"more slots let somebody in": func(_ *history, cmd locktable.Command, _ locktable.Reply, effects []locktable.Effect) bool {
		_, ok := cmd.(*locktable.SetSlots)
		return ok && slices.ContainsFunc(effects, func(e locktable.Effect) bool { return e.Kind == locktable.WaitOver })
	},
	"slots are set":                 answered[*locktable.SetSlots](locktable.OK),
	"no slots were set":             answered[*locktable.SetSlots](locktable.Gone),
	"slots of a lock without":       answered[*locktable.SetSlots](locktable.WrongKind),
	"fewer slots would be too few":  answered[*locktable.SetSlots](locktable.Deadlock),
	"a request would be a deadlock": answered[*locktable.Acquire](locktable.Deadlock),

	"a hold is broken":                       answered[*locktable.Break](locktable.OK),
	"another hold is there than the one":     answered[*locktable.Break](locktable.Gone),
	"a break breaks the rules of its fields": answered[*locktable.Break](locktable.Invalid),
	"a holder is told that it is broken":     withEffect(func(e locktable.Effect) bool { return e.Kind == locktable.Breaking }),
	"a broken hold is ended":                 answered[*locktable.EndBroken](locktable.OK),
	"it had ended":                           answered[*locktable.EndBroken](locktable.Gone),
	"another leader had to end it":           answered[*locktable.EndBroken](locktable.Ignored),
	"a broken lease is not renewed":          answered[*locktable.RenewLease](locktable.BeingBroken),
	"a broken lease is not taken over":       answered[*locktable.TakeLease](locktable.BeingBroken),
	"a broken lease ends": func(_ *history, cmd locktable.Command, _ locktable.Reply, effects []locktable.Effect) bool {
		_, ok := cmd.(*locktable.Break)
		return !ok && slices.ContainsFunc(effects, func(e locktable.Effect) bool { return e.How == locktable.Broken && e.Session == session.Life{} })
	},
	"a broken hold is released": func(_ *history, cmd locktable.Command, _ locktable.Reply, effects []locktable.Effect) bool {
		_, ok := cmd.(*locktable.Release)
		return ok && slices.ContainsFunc(effects, func(e locktable.Effect) bool { return e.Reply.Previous.How == locktable.Broken })
	},
	"the next holder hears of the break": func(_ *history, _ locktable.Command, reply locktable.Reply, _ []locktable.Effect) bool {
		return reply.Previous.How == locktable.Broken
	},

	"a released hold is retained": func(h *history, cmd locktable.Command, reply locktable.Reply, _ []locktable.Effect) bool {
		c, ok := cmd.(*locktable.Release)
		if !ok || reply.Code != locktable.OK {
			return false
		}
		view, _ := h.model.Lock(c.Name)
		return slices.ContainsFunc(view.Holders, func(v locktable.Holder) bool {
			return v.Token == c.Token && v.Lease != session.ID{}
		})
	},
	"a retained hold of a closed session ends": withEffect(func(e locktable.Effect) bool {
		return e.Kind == locktable.Revoked && e.How == locktable.Closed
	}),

	"a queued duplicate is rejected": withEffect(func(e locktable.Effect) bool {
		return e.Reply.Code == locktable.AlreadyHeld
	}),

	"a successor is nominated":         answered[*locktable.Nominate](locktable.OK),
	"nobody can be nominated":          answered[*locktable.Nominate](locktable.Gone),
	"nobody has the hold":              answered[*locktable.Nominate](locktable.NotHeld),
	"a reader nominates nobody":        answered[*locktable.Nominate](locktable.Invalid),
	"a successor hears of it":          withEffect(func(e locktable.Effect) bool { return e.Kind == locktable.Nominated }),
	"a successor is ready":             answered[*locktable.Ready](locktable.OK),
	"nobody nominated who is ready":    answered[*locktable.Ready](locktable.Gone),
	"a holder hears that one is ready": withEffect(func(e locktable.Effect) bool { return e.Kind == locktable.SuccessorReady }),
	"a successor gets the lock": func(_ *history, cmd locktable.Command, _ locktable.Reply, effects []locktable.Effect) bool {
		_, ok := cmd.(*locktable.Release)
		return ok && slices.ContainsFunc(effects, func(e locktable.Effect) bool { return e.Reply.Previous.How == locktable.HandedOn })
	},
}

func answered[C locktable.Command](code locktable.Code) shown {
	return func(_ *history, cmd locktable.Command, reply locktable.Reply, _ []locktable.Effect) bool {
		_, ok := cmd.(C)
		return ok && reply.Code == code
	}
}

func withEffect(is func(e locktable.Effect) bool) shown {
	return func(_ *history, _ locktable.Command, _ locktable.Reply, effects []locktable.Effect) bool {
		return slices.ContainsFunc(effects, is)
	}
}
