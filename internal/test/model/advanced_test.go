package model_test

import (
	"maps"
	"slices"
	"time"

	"pgregory.net/rapid"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// advancedOneIn returns n such that one in n commands comes from advancedCommand. Such commands are
// generated only rarely before cluster version 3, because earlier versions reject them.
func (h *history) advancedOneIn() int {
	if h.model.Version() < locktable.VersionBreak {
		return 60
	}
	return 2
}

// addAdvancedOptions adds the options of cluster version 3 to a: a priority, a slot count and a
// parent hold. A few of the values are invalid.
func (h *history) addAdvancedOptions(t *rapid.T, a *locktable.Acquire) {
	a.Priority = pick(t, "priority", []uint8{0, 0, 0, 0, 1, 1, 2, locktable.MaxPriority})
	if a.Mode == locktable.Slot {
		a.Limit += uint32(randomInt(t, "more slots", 2))
		a.Count = uint32(randomInt(t, "count", int(a.Limit)+1))
	}
	if randomInt(t, "parent", 3) > 0 {
		a.Parent = h.randomToken(t)
	}
	switch randomInt(t, "wrong", 60) {
	case 58:
		a.Priority = locktable.MaxPriority + 1
	case 59:
		a.Count = a.Limit + 1
	}
}

// addMinHold adds a minimum hold time to a third of the requests that support one, and to a few
// that do not.
func (h *history) addMinHold(t *rapid.T, a *locktable.Acquire) {
	oneIn := 3
	if h.model.Version() < locktable.VersionMinHold || a.LeaseTTL > 0 {
		oneIn = 60
	}
	if randomInt(t, "minimum", oneIn) == 1 {
		a.MinHold = pick(t, "min hold", []time.Duration{time.Second, 3 * time.Second, 10 * time.Second, time.Minute})
		if randomInt(t, "too long", 40) == 39 {
			a.MinHold = locktable.MinHoldLimit + 1
		}
	}
}

// copyLease sometimes turns a request into a copy of a recent request for a shared or slot lease,
// with the same lease ID.
func (h *history) copyLease(t *rapid.T, a *locktable.Acquire) {
	if h.model.Version() < locktable.VersionAccounts {
		return
	}
	for _, cmd := range slices.Backward(h.commands[max(len(h.commands)-10, 0):]) {
		b, ok := cmd.(*locktable.Acquire)
		if !ok || b.LeaseTTL == 0 || b.Mode == locktable.Exclusive {
			continue
		}
		if randomInt(t, "copy", 3) == 2 {
			a.Mode, a.Limit, a.Count, a.LeaseID, a.LeaseTTL = b.Mode, b.Limit, b.Count, b.LeaseID, b.LeaseTTL
			a.Reentrant, a.MinHold = false, 0
			if randomInt(t, "other names", 3) < 2 {
				a.Names = b.Names
			}
		}
		return
	}
}

// advancedCommand returns a random command that breaks a hold, hands it over or changes a slot
// limit. It may also return a holder's or waiter's reaction to such a command. The command usually
// targets an existing holder or waiter.
func (h *history) advancedCommand(t *rapid.T) locktable.Command {
	name := h.randomName(t)
	view, _ := h.model.Lock(name)
	switch {
	case view.Limit > 1 && len(view.Waiters) > 0 && randomInt(t, "fewer", 2) == 1:
		return &locktable.SetSlots{Name: name, Limit: view.Limit - 1}
	case randomInt(t, "slots", 8) == 7:
		return &locktable.SetSlots{
			Name:  pick(t, "semaphore", []string{"c", "c", "c", "c", "c", name}),
			Limit: uint32(randomInt(t, "number", 5)),
		}
	}
	holder := locktable.Holder{Token: h.randomToken(t), Session: h.randomSession(t)}
	waiter := locktable.Waiter{Session: h.randomSession(t), Seq: uint64(randomInt(t, "target", 4))}
	if randomInt(t, "arbitrary target", 12) != 11 {
		if len(view.Holders) == 0 {
			return h.acquire(t, h.request(t))
		}
		holder = pick(t, "holder", view.Holders)
		if len(view.Waiters) > 0 {
			waiter = pick(t, "waiter", view.Waiters)
		}
	}
	if holder.Lease != (session.ID{}) {
		switch randomInt(t, "lease", 3) {
		case 0:
			return &locktable.RenewLease{Name: name, ID: holder.Lease, Token: holder.Token, TTL: h.randomLeaseTTL(t)}
		case 1:
			return &locktable.TakeLease{
				Name:  name,
				ID:    holder.Lease,
				Token: holder.Token,
				NewID: h.randomLeaseID(t),
				TTL:   h.randomLeaseTTL(t),
			}
		default:
			return h.breakHold(t, name, holder.Token)
		}
	}
	switch n := randomInt(t, "action", 16); {
	case n < 3:
		return h.breakHold(t, name, holder.Token)
	case n < 5 && h.model.Version() >= locktable.VersionBreak:
		return &locktable.EndBroken{Term: h.randomTerm(t), Name: name, Token: holder.Token}
	case n < 8:
		return &locktable.Release{Request: h.requestFor(t, holder.Session), Name: name, Token: holder.Token}
	case len(view.Waiters) == 0 && randomInt(t, "no waiter", 8) != 7 || randomInt(t, "extra acquire", 4) == 3:
		a := h.acquire(t, h.requestFor(t, holder.Session))
		if a.Owner = holder.Owner; view.Limit > 0 {
			a.Names, a.Mode, a.Reentrant = []string{name}, locktable.Slot, false
			a.Limit = view.Limit + pick(t, "higher limit", []uint32{0, 0, 1, 3})
		}
		return a
	case n < 12:
		c := &locktable.Nominate{Request: h.requestFor(t, holder.Session), Name: name, Token: holder.Token}
		if randomInt(t, "named successor", 3) > 0 {
			c.Successor, c.Waiter = waiter.Session.Index, waiter.Seq
		}
		return c
	default:
		return &locktable.Ready{Request: h.requestFor(t, waiter.Session), Target: waiter.Seq}
	}
}

func (h *history) breakHold(t *rapid.T, name string, token uint64) locktable.Command {
	c := &locktable.Break{
		Name: name, Token: token, By: "an operator", Now: randomInt(t, "now", 4) == 3,
		Reason: pick(t, "reason", []string{"", "stuck"}),
		Grace:  pick(t, "grace", []time.Duration{time.Second, 0, 3 * time.Second, 20 * time.Second}),
	}
	switch randomInt(t, "wrong", 40) {
	case 37:
		c.Grace = locktable.MaxBreakGrace + 1
	case 38:
		c.Reason = string(make([]byte, locktable.MaxReasonLen+1))
	case 39:
		c.By = "\xff"
	}
	return c
}

// appliedEntry is the entry that a history has just applied, together with its results.
type appliedEntry struct {
	h       *history
	cmd     locktable.Command
	reply   locktable.Reply
	effects []locktable.Effect
}

// A scenario reports whether an applied entry is an example of a particular situation.
type scenario = func(s appliedEntry) bool

// allScenarios lists situations that must each occur at least once in TestHistories.
var allScenarios = func() map[string]scenario {
	all := maps.Clone(lockScenarios)
	maps.Copy(all, keyScenarios)
	maps.Copy(all, outcomeScenarios)
	maps.Copy(all, periodScenarios)
	return all
}()

var lockScenarios = map[string]scenario{
	"higher priority overtakes a waiter": func(s appliedEntry) bool {
		a, ok := s.cmd.(*locktable.Acquire)
		if !ok || s.reply.Code != locktable.Queued || s.reply.Index != s.h.index {
			return false
		}
		view, _ := s.h.model.Lock(a.Names[0])
		last := view.Waiters[len(view.Waiters)-1]
		return last.Session != a.Session || last.Seq != a.Seq
	},
	"grant of several slots": func(s appliedEntry) bool {
		a, ok := s.cmd.(*locktable.Acquire)
		return ok && s.reply.Code == locktable.Granted && a.Count > 1
	},
	"grant of more slots than the limit": func(s appliedEntry) bool {
		a, ok := s.cmd.(*locktable.Acquire)
		if !ok || s.reply.Code != locktable.Granted || s.reply.Index != s.h.index {
			return false
		}
		view, _ := s.h.model.Lock(a.Names[0])
		return a.Count > view.Limit
	},
	"grant with a limit above that of a holder": func(s appliedEntry) bool {
		a, ok := s.cmd.(*locktable.Acquire)
		if !ok || s.reply.Code != locktable.Granted {
			return false
		}
		view, _ := s.h.model.Lock(a.Names[0])
		return !view.Fixed && view.Held > 1 && view.Limit < a.Limit
	},
	"wait fails in an embargo": withEffect(func(e locktable.Effect) bool { return e.Reply.Code == locktable.Embargo }),
	"immediate grant of a slot above 1": func(s appliedEntry) bool {
		return s.reply.Slot > 1
	},
	"queued grant of a slot above 1": withEffect(func(e locktable.Effect) bool { return e.Reply.Slot > 1 }),
	"SetSlots admits a waiter": func(s appliedEntry) bool {
		_, ok := s.cmd.(*locktable.SetSlots)
		return ok && slices.ContainsFunc(s.effects,
			func(e locktable.Effect) bool { return e.Kind == locktable.WaitEnded })
	},
	"SetSlots succeeds":               withReply[*locktable.SetSlots](locktable.OK),
	"SetSlots has no limit to remove": withReply[*locktable.SetSlots](locktable.Gone),
	"SetSlots on a read-write lock":   withReply[*locktable.SetSlots](locktable.WrongKind),
	"SetSlots would deadlock":         withReply[*locktable.SetSlots](locktable.Deadlock),
	"Acquire would deadlock":          withReply[*locktable.Acquire](locktable.Deadlock),

	"Break succeeds":                withReply[*locktable.Break](locktable.OK),
	"Break of a missing hold":       withReply[*locktable.Break](locktable.Gone),
	"Break with invalid fields":     withReply[*locktable.Break](locktable.Invalid),
	"holder is notified of a break": withEffect(func(e locktable.Effect) bool { return e.Kind == locktable.Breaking }),
	"EndBroken succeeds":            withReply[*locktable.EndBroken](locktable.OK),
	"EndBroken of an ended hold":    withReply[*locktable.EndBroken](locktable.Gone),
	"EndBroken from another term":   withReply[*locktable.EndBroken](locktable.Ignored),
	"RenewLease of a broken lease":  withReply[*locktable.RenewLease](locktable.BeingBroken),
	"TakeLease of a broken lease":   withReply[*locktable.TakeLease](locktable.BeingBroken),
	"broken lease ends": func(s appliedEntry) bool {
		_, ok := s.cmd.(*locktable.Break)
		return !ok && slices.ContainsFunc(s.effects,
			func(e locktable.Effect) bool { return e.How == locktable.Broken && e.Session == session.Ref{} })
	},
	"broken hold is released": func(s appliedEntry) bool {
		_, ok := s.cmd.(*locktable.Release)
		return ok && slices.ContainsFunc(s.effects,
			func(e locktable.Effect) bool { return e.Reply.Previous.How == locktable.Broken })
	},
	"grant reports a previous break": func(s appliedEntry) bool {
		return s.reply.Previous.How == locktable.Broken
	},

	"released hold is retained": func(s appliedEntry) bool {
		c, ok := s.cmd.(*locktable.Release)
		if !ok || s.reply.Code != locktable.OK {
			return false
		}
		view, _ := s.h.model.Lock(c.Name)
		return slices.ContainsFunc(view.Holders, func(v locktable.Holder) bool {
			return v.Token == c.Token && v.Lease != session.ID{}
		})
	},
	"retained hold of a closed session ends": withEffect(func(e locktable.Effect) bool {
		return e.Kind == locktable.Revoked && e.How == locktable.Closed
	}),

	"queued duplicate lease is rejected": withEffect(func(e locktable.Effect) bool {
		return e.Reply.Code == locktable.AlreadyHeld
	}),

	"Nominate succeeds":                  withReply[*locktable.Nominate](locktable.OK),
	"Nominate without a matching waiter": withReply[*locktable.Nominate](locktable.Gone),
	"Nominate without the hold":          withReply[*locktable.Nominate](locktable.NotHeld),
	"Nominate by a non-exclusive holder": withReply[*locktable.Nominate](locktable.Invalid),
	"successor is notified": withEffect(
		func(e locktable.Effect) bool { return e.Kind == locktable.Nominated },
	),
	"Ready succeeds":             withReply[*locktable.Ready](locktable.OK),
	"Ready without a nomination": withReply[*locktable.Ready](locktable.Gone),
	"holder is notified of readiness": withEffect(
		func(e locktable.Effect) bool { return e.Kind == locktable.SuccessorReady },
	),
	"lock is handed over to the successor": func(s appliedEntry) bool {
		_, ok := s.cmd.(*locktable.Release)
		return ok && slices.ContainsFunc(s.effects,
			func(e locktable.Effect) bool { return e.Reply.Previous.How == locktable.HandedOver })
	},
}

func withReply[C locktable.Command](code locktable.Code) scenario {
	return func(s appliedEntry) bool {
		_, ok := s.cmd.(C)
		return ok && s.reply.Code == code
	}
}

func withEffect(match func(e locktable.Effect) bool) scenario {
	return func(s appliedEntry) bool {
		return slices.ContainsFunc(s.effects, match)
	}
}
