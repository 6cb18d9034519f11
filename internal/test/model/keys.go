package model

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/locktable"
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
	if !validName(u.Name) || (!u.InUse && u.Token != 0) || (u.Token == 0 && u.Deadline != 0) {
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
	case locktable.KeyExtend:
		return hasValidContent && len(u.Value) == 0 && u.Token != 0
	case locktable.KeyDelete, locktable.KeyConfirm, locktable.KeyTrim:
		return hasNoContent && u.Token != 0
	}
	return false
}

func (m *Model) updateKeys(cmd *locktable.UpdateKeys) locktable.Reply {
	if hasGuard(cmd) && (m.version < locktable.VersionKeyGuard || cmd.Guard.Revision == 0 ||
		cmd.Guard.Margin > locktable.MaxLeaseTTL) {
		return locktable.Reply{Code: locktable.Invalid}
	}
	var names []string
	needsSession := !hasGuard(cmd)
	for _, u := range cmd.Keys {
		if !isWellFormedUpdate(&u) || slices.Contains(names, u.Name) ||
			(u.Action > locktable.KeyDelete && !hasGuard(cmd)) {
			return locktable.Reply{Code: locktable.Invalid}
		}
		names = append(names, u.Name)
		needsSession = needsSession ||
			(u.Action != locktable.KeyCheck && u.Action != locktable.KeyDelete && u.Action != locktable.KeyConfirm)
	}
	if len(names) == 0 || (cmd.Seq == 0 && needsSession) || len(cmd.Metadata) > maxKeyMetadataLen {
		return locktable.Reply{Code: locktable.Invalid}
	}
	if cmd.Seq == 0 {
		return m.changeKeys(nil, cmd)
	}
	s, reply, isNew := m.startRequest(&cmd.Request, "update keys", names)
	if !isNew {
		return reply
	}
	if !m.assignAccount(s, cmd.For) {
		return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.HoldQuota})
	}
	return m.storeReply(s, cmd.Seq, m.changeKeys(s, cmd))
}

func hasGuard(cmd *locktable.UpdateKeys) bool { return cmd.Guard != locktable.KeyGuard{} }

func (m *Model) changeKeys(s *sessionState, cmd *locktable.UpdateKeys) locktable.Reply {
	if hasGuard(cmd) && (cmd.Received > cmd.Guard.NotAfter || cmd.Guard.Term != m.term) {
		return locktable.Reply{Code: locktable.NotHeld}
	}
	for _, u := range cmd.Keys {
		m.cleanUp(u.Name)
	}
	reply := locktable.Reply{Code: m.checkUpdates(cmd)}
	if reply.Code != locktable.OK {
		return reply
	}
	for i, u := range cmd.Keys {
		m.markJob(i, u.Name, locktable.Exclusive, cmd.Options, claim{})
		m.changeKey(s, &u, cmd)
		if u.Action == locktable.KeyPut && reply.Token == 0 {
			reply.Token = m.lastToken
		}
	}
	m.grantFreedLocks()
	return reply
}

// checkUpdates returns the result code of cmd. A failed condition takes precedence over every other
// rejection.
func (m *Model) checkUpdates(cmd *locktable.UpdateKeys) locktable.Code {
	if slices.ContainsFunc(cmd.Keys, func(u locktable.KeyUpdate) bool { return !m.meetsCondition(&u, cmd) }) {
		return locktable.NotHeld
	}
	added := 0 // keys that the caller's account gains
	for _, u := range cmd.Keys {
		if code := m.checkAction(&u, cmd); code != locktable.OK {
			return code
		}
		if u.Action == locktable.KeyPut && (!u.InUse || (cmd.For != nil && m.holds[u.Token].account != cmd.For.Name)) {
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

func (m *Model) meetsCondition(u *locktable.KeyUpdate, cmd *locktable.UpdateKeys) bool {
	if u.Token == 0 {
		view, inUse := m.Lock(u.Name)
		isValidKey := func(h locktable.Holder) bool { return h.IsKey && h.Ended == locktable.NotEnded }
		return inUse == u.InUse && !slices.ContainsFunc(view.Holders, isValidKey)
	}
	h := m.findHold(u.Name, u.Token)
	if h != nil && hasGuard(cmd) && u.Revision != h.revision {
		switch {
		case u.Action == locktable.KeyCheck:
		case u.Action == locktable.KeyRenew && u.Deadline == 0 && u.TTL == h.keyTTL && bytes.Equal(u.Value, h.value):
		case u.Action == locktable.KeyExtend && h.keyTTL >= u.TTL:
		case u.Action == locktable.KeyConfirm && u.Revision == 0:
		default:
			return false
		}
	}
	return h != nil && m.isValid(h) && (u.Deadline == 0 || u.Deadline == h.endTime)
}

// checkAction returns OK if the caller may perform the action of u, whose condition is met.
func (m *Model) checkAction(u *locktable.KeyUpdate, cmd *locktable.UpdateKeys) locktable.Code {
	h, caller := m.holds[u.Token], cmd.For
	switch {
	case u.Action == locktable.KeyPut && m.clock < m.embargoEnd:
		return locktable.Embargo
	case u.Action == locktable.KeyCheck, h == nil:
		return locktable.OK
	case !h.isKey:
		return locktable.WrongKind
	case caller != nil && h.account != "" && h.account != caller.Name && u.Action != locktable.KeyConfirm:
		return locktable.Held
	case u.Action == locktable.KeyPut && h.pendingBreak != nil,
		u.Action != locktable.KeyDelete && h.restored && m.version >= locktable.VersionKeyGuard:
		return locktable.BeingBroken
	case u.Action == locktable.KeyRenew, u.Action == locktable.KeyExtend:
		return m.checkKeyRenewal(h, u.Deadline != 0 || hasGuard(cmd), addSaturating(m.clock, u.TTL))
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
func (m *Model) changeKey(s *sessionState, u *locktable.KeyUpdate, cmd *locktable.UpdateKeys) {
	h, guard := m.holds[u.Token], cmd.Guard
	lifetime := addSaturating(u.TTL, guard.Margin)
	var promised time.Duration
	if h != nil && hasGuard(cmd) {
		oldMargin := max(h.endTime-addSaturating(m.clock, h.keyTTL), 0)
		promised = addSaturating(m.clock+oldMargin, u.TTL)
		if promised == h.endTime {
			promised = addSaturating(promised, 1)
		}
	}
	until := addSaturating(m.clock, lifetime)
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
			owner: guard.Owner, revision: guard.Revision, keyTTL: u.TTL, promised: promised,
		}, max(lifetime, promised-m.clock))
	case locktable.KeyRenew:
		h.keyTTL, h.promised = u.TTL, promised
		if m.version >= locktable.VersionKeyGuard {
			h.revision = cmp.Or(guard.Revision, m.index)
		}
		m.scheduleHoldEnd(h, max(until, h.promised))
		if !bytes.Equal(h.value, u.Value) {
			h.value = u.Value
			m.emitChanged(h.names)
		}
	case locktable.KeyDelete:
		m.endHold(h, locktable.Released, m.clock)
	case locktable.KeyConfirm:
		if cmd.For == nil || h.account == "" || h.account == cmd.For.Name {
			h.revision, h.promised = guard.Revision, h.endTime
		}
	case locktable.KeyExtend:
		if u.Revision != h.revision {
			h.promised = max(h.promised, until)
		}
		m.scheduleHoldEnd(h, max(h.endTime, until))
	case locktable.KeyTrim:
		m.scheduleHoldEnd(h, min(h.endTime, max(h.promised, addSaturating(m.clock, h.keyTTL))))
	}
}
