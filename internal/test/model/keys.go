package model

import (
	"bytes"
	"slices"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// Limits of UpdateKeys.
const (
	maxKeyValueLen    = 2048
	maxKeyMetadataLen = 1024
)

// needsVersion6 reports whether cmd requires cluster version 6.
func needsVersion6(cmd locktable.Command) bool {
	switch c := cmd.(type) {
	case *locktable.Acquire:
		return isShort(c.LeaseTTL)
	case *locktable.RenewLease:
		return isShort(c.TTL)
	case *locktable.TakeLease:
		return isShort(c.TTL)
	case *locktable.ReleaseLease:
		return c.After != 0
	case *locktable.UpdateKeys:
		return true
	}
	return false
}

func isWellFormedUpdate(u *locktable.KeyUpdate) bool {
	if !validName(u.Name) || !u.InUse && u.Token != 0 || u.Token == 0 && u.Deadline != 0 {
		return false
	}
	hasNoContent := u.TTL == 0 && len(u.Value) == 0
	hasValidContent := (validLeaseTTL(u.TTL) || u.TTL == locktable.Forever) && len(u.Value) <= maxKeyValueLen
	switch u.Action {
	case locktable.KeyCheck:
		return hasNoContent
	case locktable.KeyPut:
		return hasValidContent && (!u.InUse || u.Token != 0)
	case locktable.KeyRenew:
		return hasValidContent && u.Token != 0
	case locktable.KeyDelete:
		return hasNoContent && u.Token != 0
	}
	return false
}

func (m *Model) updateKeys(cmd *locktable.UpdateKeys) locktable.Reply {
	var names []string
	for _, u := range cmd.Keys {
		if !isWellFormedUpdate(&u) || slices.Contains(names, u.Name) {
			return locktable.Reply{Code: locktable.Invalid}
		}
		names = append(names, u.Name)
	}
	if len(names) == 0 || cmd.Seq == 0 || len(cmd.Metadata) > maxKeyMetadataLen {
		return locktable.Reply{Code: locktable.Invalid}
	}
	s, reply, isNew := m.startRequest(&cmd.Request, "update keys", names)
	if !isNew {
		return reply
	}
	if !m.assignAccount(s, cmd.For) {
		return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.HoldQuota})
	}
	for _, name := range names {
		m.cleanUp(name)
	}
	reply = locktable.Reply{Code: m.checkUpdates(cmd)}
	if reply.Code != locktable.OK {
		return m.storeReply(s, cmd.Seq, reply)
	}
	for _, u := range cmd.Keys {
		m.changeKey(s, &u)
		if u.Action == locktable.KeyPut && reply.Token == 0 {
			reply.Token = m.lastToken
		}
	}
	m.grantFreedLocks()
	return m.storeReply(s, cmd.Seq, reply)
}

// checkUpdates returns the result code of cmd. A failed condition takes precedence over every other
// rejection.
func (m *Model) checkUpdates(cmd *locktable.UpdateKeys) locktable.Code {
	if slices.ContainsFunc(cmd.Keys, func(u locktable.KeyUpdate) bool { return !m.meetsCondition(&u) }) {
		return locktable.NotHeld
	}
	added := 0 // keys that the caller's account gains
	for _, u := range cmd.Keys {
		if code := m.checkAction(&u, cmd.For); code != locktable.OK {
			return code
		}
		if u.Action == locktable.KeyPut && (!u.InUse || cmd.For != nil && m.holds[u.Token].account != cmd.For.Name) {
			added++
		}
	}
	if quota := cmd.For; added > 0 && quota != nil && quota.Holds > 0 {
		if used := m.usage(quota.Name); used.Holds+used.Waits+added > int(quota.Holds) {
			return locktable.HoldQuota
		}
	}
	return locktable.OK
}

func (m *Model) meetsCondition(u *locktable.KeyUpdate) bool {
	if u.Token == 0 {
		view, inUse := m.Lock(u.Name)
		isValidKey := func(h locktable.Holder) bool { return h.IsKey && h.Ended == locktable.NotEnded }
		return inUse == u.InUse && !slices.ContainsFunc(view.Holders, isValidKey)
	}
	h := m.findHold(u.Name, u.Token)
	return h != nil && m.isValid(h) && (u.Deadline == 0 || u.Deadline == h.endTime)
}

// checkAction returns OK if the caller may perform the action of u, whose condition is met.
func (m *Model) checkAction(u *locktable.KeyUpdate, caller *locktable.Account) locktable.Code {
	h := m.holds[u.Token]
	switch {
	case u.Action == locktable.KeyPut && m.clock < m.embargoEnd:
		return locktable.Embargo
	case u.Action == locktable.KeyCheck, h == nil:
		return locktable.OK
	case !h.isKey:
		return locktable.WrongKind
	case caller != nil && h.account != "" && h.account != caller.Name:
		return locktable.Held
	case u.Action == locktable.KeyPut && h.pendingBreak != nil:
		return locktable.BeingBroken
	case u.Action == locktable.KeyRenew:
		return m.checkKeyRenewal(h, u.Deadline != 0, addSaturating(m.clock, u.TTL))
	}
	return locktable.OK
}

// checkKeyRenewal returns OK if the deadline of the key h may move to until.
func (m *Model) checkKeyRenewal(h *hold, mayShorten bool, until time.Duration) locktable.Code {
	switch b := h.pendingBreak; {
	case b != nil && until > addSaturating(b.At, b.Grace):
		return locktable.BeingBroken
	case until < h.endTime && !mayShorten:
		return locktable.NotHeld
	}
	return locktable.OK
}

// changeKey performs the action of u. It leaves the grants of a freed lock to the caller.
func (m *Model) changeKey(s *sessionState, u *locktable.KeyUpdate) {
	h := m.holds[u.Token]
	switch u.Action {
	case locktable.KeyCheck:
	case locktable.KeyPut:
		m.getOrCreateLock(u.Name, 0)
		if h != nil {
			m.detachLease(h)
		}
		m.grant(&hold{
			session: s, names: []string{u.Name}, mode: locktable.Exclusive, slotCount: 1,
			isKey: true, lease: session.ID{15: 1}, value: u.Value,
		}, u.TTL)
	case locktable.KeyRenew:
		m.scheduleHoldEnd(h, addSaturating(m.clock, u.TTL))
		if !bytes.Equal(h.value, u.Value) {
			h.value = u.Value
			m.emitChanged(h.names)
		}
	case locktable.KeyDelete:
		m.endHold(h, locktable.Released, m.clock)
	}
}
