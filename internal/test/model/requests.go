package model

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// startRequest processes the acknowledgments in a request header and deduplicates the request. The
// values in key identify the operation. If isNew is false, the caller must return reply without
// executing the request.
func (m *Model) startRequest(cmd *locktable.Request, key ...any) (s *sessionState, reply locktable.Reply, isNew bool) {
	m.requestKey = ""
	if m.version > 1 {
		m.requestKey = fmt.Sprint(key...)
	}
	s = m.findSession(cmd.Session)
	if s == nil {
		return nil, locktable.Reply{Code: locktable.SessionUnknown}, false
	}
	for seq := s.acked + 1; seq <= min(cmd.Acked, s.acked+session.MaxWindow); seq++ {
		delete(s.results, seq)
	}
	s.acked = max(s.acked, cmd.Acked)
	for _, seq := range cmd.Seen {
		if w := s.waiters[seq]; w != nil && w.outcome.Code != 0 {
			m.dropWaiter(w)
		}
	}
	if prevKey := s.results[cmd.Seq].requestKey; m.requestKey != "" && prevKey != "" && prevKey != m.requestKey {
		// A different request already used this sequence number.
		return s, locktable.Reply{Code: locktable.Invalid}, false
	}
	reply, isNew = m.checkSeq(s, cmd.Seq)
	return s, reply, isNew
}

func (m *Model) checkSeq(s *sessionState, seq uint64) (reply locktable.Reply, isNew bool) {
	if w := s.waiters[seq]; w != nil {
		return m.waiterStatus(w), false
	}
	result, duplicate := s.results[seq]
	switch {
	// A stored Queued reply without a waiter means that the outcome was acknowledged.
	case seq <= s.acked, result.reply.Code == locktable.Queued:
		return locktable.Reply{Code: locktable.Stale}, false
	case seq-s.acked > session.MaxWindow:
		return locktable.Reply{Code: locktable.WindowFull}, false
	}
	return result.reply, !duplicate
}

func (m *Model) waiterStatus(w *waiter) locktable.Reply {
	for _, name := range w.req.Names {
		if w.outcome.Code == 0 {
			m.cleanUp(name)
		}
	}
	if w.outcome.Code != 0 {
		return w.outcome
	}
	r := locktable.Reply{Code: locktable.Queued, Index: w.index}
	for _, name := range w.req.Names {
		r.Ahead = max(r.Ahead, m.slotsAhead(m.locks[name], w.queuePos))
	}
	return r
}

// storeReply stores the reply to a request for deduplication and returns it. The queue lengths
// (Ahead and Behind) and the slot number are not stored, because they are derived from the current
// state when needed.
func (m *Model) storeReply(s *sessionState, seq uint64, r locktable.Reply) locktable.Reply {
	r.Index = m.index
	stored := r
	stored.Ahead = 0
	stored.Behind = 0
	stored.Slot = 0
	s.results[seq] = result{stored, m.requestKey}
	return r
}

func (m *Model) acquire(a *locktable.Acquire) locktable.Reply {
	if !isWellFormed(a) || (m.version > 1 && a.LeaseTTL == 0 && a.LeaseID != (session.ID{})) {
		return locktable.Reply{Code: locktable.Invalid}
	}
	if a.Parent > m.lastToken {
		withoutParent := *a
		withoutParent.Parent = 0
		a = &withoutParent
	}
	s, reply, isNew := m.startRequest(&a.Request, "acquire", a.Mode, a.Names)
	if !isNew {
		if h := m.findHold(a.Names[0], reply.Token); reply.Code == locktable.Granted && h != nil {
			reply.Slot = h.slot()
		}
		return reply
	}
	if !m.assignAccount(s, a.For) {
		return m.storeReply(s, a.Seq, locktable.Reply{Code: locktable.HoldQuota})
	}
	c := m.claimOf(a)
	if code := m.checkClaim(a, c); code != 0 {
		return m.storeReply(s, a.Seq, locktable.Reply{Code: code})
	}
	for i, name := range a.Names {
		m.markJob(i, name, a.Mode, a.Options, c)
	}
	for _, name := range a.Names {
		m.cleanUp(name)
	}
	if reply, ok := m.immediateReply(s, a); ok {
		return m.storeReply(s, a.Seq, reply)
	}
	if code := m.checkRun(a, c); code != 0 {
		return m.storeReply(s, a.Seq, locktable.Reply{Code: code})
	}
	if m.isSkippedAtOnce(a) {
		return m.storeReply(s, a.Seq, locktable.Reply{Code: locktable.Skipped})
	}
	return m.storeReply(s, a.Seq, m.grantOrEnqueue(s, asRun(a, c), c))
}

// grantOrEnqueue returns the reply to a request that needs a new hold.
func (m *Model) grantOrEnqueue(s *sessionState, a *locktable.Acquire, c claim) locktable.Reply {
	pos := queuePos{a.Priority, m.index}
	admitted := m.clock >= m.embargoEnd && (a.Wait == 0 || m.retryTime(a.Names[0], c) == 0)
	for _, name := range a.Names {
		l := m.locks[name]
		admitted = admitted && (l == nil || m.canGrant(l, a, pos))
	}
	if admitted && m.isDuplicateLease(a.Names, a.LeaseID) {
		return locktable.Reply{Code: locktable.AlreadyHeld}
	}
	if !admitted && a.Wait == 0 {
		r := locktable.Reply{Code: locktable.Held}
		if l := m.locks[a.Names[0]]; m.clock < m.embargoEnd {
			r.Code = locktable.Embargo
		} else if l != nil {
			r.Code, r.Ahead = m.refusal(l, c, locktable.Held), m.queueLen(l)
		}
		return r
	}
	if !admitted && a.For != nil && a.For.Waits > 0 && m.usage(s.account).Waits >= int(a.For.Waits) {
		return locktable.Reply{Code: locktable.WaitQuota}
	}
	w := &waiter{queuePos: pos, seq: a.Seq, session: s, req: a, claim: c, deadline: addSaturating(m.clock, a.Wait)}
	if !admitted && m.findBlocked(w).isOnCycle(w) {
		return locktable.Reply{Code: locktable.Deadlock}
	}
	for _, name := range a.Names {
		m.getOrCreateLock(name, a.Limit)
	}
	if !admitted {
		return m.enqueue(w)
	}
	if isUnstarted(a) {
		return m.failUnstarted(m.newHold(s, a, c))
	}
	return m.grant(m.newHold(s, a, c), leaseDuration(a.LeaseTTL))
}

// validName does not call the lock table's rule, so that the model can detect a change to it.
func validName(name string) bool {
	return name != "" && len(name) <= locktable.MaxNameLen && utf8.ValidString(name) &&
		!strings.ContainsFunc(name, unicode.IsControl)
}

func isWellFormed(a *locktable.Acquire) bool {
	for i, name := range a.Names {
		if !validName(name) || slices.Contains(a.Names[:i], name) {
			return false
		}
	}
	slots, lease := a.Mode == locktable.Slot, a.LeaseTTL != 0
	switch {
	case len(a.Names) == 0, a.Seq == 0, a.Delay > locktable.MaxLockDelay,
		a.Wait > locktable.MaxWait && a.Wait != locktable.Forever:
		return false
	case a.Mode < locktable.Exclusive || a.Mode > locktable.Slot, slots != (a.Limit > 0),
		a.Limit > locktable.MaxSlots, a.Count > min(a.Limit, locktable.MaxRequestSlots):
		return false
	case a.MinHold > locktable.MinHoldLimit, lease && a.MinHold > 0:
		return false
	case lease && (!validLeaseTTL(a.LeaseTTL) || a.LeaseID == session.ID{}),
		a.Reentrant && (len(a.Names) > 1 || lease || slots):
		return false
	}
	return len(a.Value) <= locktable.MaxValueLen && len(a.Metadata) <= session.MaxMetadata &&
		a.Priority <= locktable.MaxPriority
}

// immediateReply returns the reply to an acquire request that needs neither a new grant nor a wait:
// a rejection or a reentrant acquire. It reports false for all other requests.
func (m *Model) immediateReply(s *sessionState, a *locktable.Acquire) (locktable.Reply, bool) {
	for _, name := range a.Names {
		l := m.locks[name]
		if l == nil {
			continue
		}
		if !m.matchesKind(l, a) {
			return locktable.Reply{Code: locktable.WrongKind}, true
		}
		records := 0
		for _, h := range l.holders {
			if h.session != s {
				continue
			}
			records++
			if h.owner != a.Owner || a.Mode == locktable.Slot {
				continue
			}
			if a.Reentrant && h.mode == a.Mode && len(h.names) == 1 {
				h.reentryDepth++
				if !h.claim.hasPeriod() {
					m.extendMinHold(h, a)
				}
				if m.version >= locktable.VersionKeyGuard {
					h.lockDelay = max(h.lockDelay, a.Delay)
				}
				return locktable.Reply{Code: locktable.Reentered, Token: h.token, Floor: l.floor}, true
			}
			return locktable.Reply{Code: locktable.AlreadyHeld, Token: h.token}, true
		}
		for _, w := range l.queue {
			if w.session != s {
				continue
			}
			records++
			if w.req.Owner == a.Owner && a.Mode != locktable.Slot {
				return locktable.Reply{Code: locktable.AlreadyHeld}, true
			}
		}
		if records >= locktable.MaxRecordsPerName && m.version < locktable.VersionServices {
			return locktable.Reply{Code: locktable.TooManyRecords}, true
		}
	}
	if m.atHoldQuota(s.account, a.For) {
		return locktable.Reply{Code: locktable.HoldQuota}, true
	}
	return locktable.Reply{}, false
}

func (m *Model) enqueue(w *waiter) locktable.Reply {
	r := locktable.Reply{Code: locktable.Queued, Index: m.index}
	for _, name := range w.req.Names {
		l := m.locks[name]
		r.Ahead = max(r.Ahead, m.slotsAhead(l, w.queuePos))
		m.initFloor(l)
		if m.clock < m.embargoEnd {
			m.markForScan(l)
		}
	}
	for _, name := range w.req.Names {
		l := m.locks[name]
		i := slices.IndexFunc(l.queue, func(o *waiter) bool { return w.before(o.queuePos) })
		if i < 0 {
			i = len(l.queue)
		}
		l.queue = slices.Insert(l.queue, i, w)
		if w.before(l.firstBlocked) {
			l.firstBlocked = w.queuePos // the new waiter has not been considered for a grant yet
		}
	}
	w.session.waiters[w.seq], w.queuedAt = w, m.clock
	m.scheduleTimeout(w)
	m.scheduleFirstRecheck(w)
	m.grantFreedLocks()
	return r
}

// findHold returns the hold with this token if it includes the named lock, and nil otherwise.
func (m *Model) findHold(name string, token uint64) *hold {
	if h := m.holds[token]; h != nil && slices.Contains(h.names, name) {
		return h
	}
	return nil
}

// findSessionHold returns the hold of s with the given name and token, or nil.
func (m *Model) findSessionHold(s *sessionState, name string, token uint64) *hold {
	m.cleanUp(name)
	if h := m.findHold(name, token); h != nil && h.session == s {
		return h
	}
	return nil
}

func (m *Model) release(cmd *locktable.Release) locktable.Reply {
	s, reply, isNew := m.startRequest(&cmd.Request, "release", cmd.Token, cmd.Name)
	if !isNew {
		return reply
	}
	h := m.findSessionHold(s, cmd.Name, cmd.Token)
	if h == nil {
		return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.NotHeld})
	}
	reason := unlessLost(locktable.Released, cmd.Options)
	if h.reentryDepth == 1 && reason == locktable.Released && cmd.Options != nil && cmd.Options.Unused {
		m.undoGrant(h)
		return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.OK, Token: cmd.Token})
	}
	if h.reentryDepth == 1 {
		h.report(cmd.Options)
	}
	if h.reentryDepth > 1 || reason != locktable.Released || !m.handOver(h) {
		m.releaseLevel(h, reason)
	}
	return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.OK, Token: cmd.Token})
}

// releaseLevel undoes one reentrant acquire of h, and releases the hold if no acquire remains.
func (m *Model) releaseLevel(h *hold, reason locktable.EndReason) {
	if h.reentryDepth > 1 {
		h.reentryDepth--
		return
	}
	m.releaseHold(h, reason)
}

// undoGrant releases a hold under which no work was done.
func (m *Model) undoGrant(h *hold) {
	h.minHoldEnd, h.isUndone = 0, m.version >= locktable.VersionOptions
	m.releaseHold(h, locktable.Released)
}

func (m *Model) releaseHold(h *hold, reason locktable.EndReason) {
	m.endHold(h, reason, m.clock)
	m.grantFreedLocks()
}

func (m *Model) cancel(cmd *locktable.Cancel) locktable.Reply {
	if cmd.Target == 0 || cmd.Target == cmd.Seq {
		return locktable.Reply{Code: locktable.Invalid}
	}
	s, reply, isNew := m.startRequest(&cmd.Request, "cancel", cmd.Target, cmd.Name)
	if !isNew {
		return reply
	}
	if w := s.waiters[cmd.Target]; w != nil {
		if m.version > 1 && w.outcome.Code == 0 && !slices.Contains(w.req.Names, cmd.Name) {
			return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.Invalid})
		}
		reply = m.waiterStatus(w)
		if reply.Code == locktable.Queued {
			m.failWaiter(w, locktable.Cancelled)
			m.grantFreedLocks()
			reply = w.outcome
		}
	} else {
		reply, isNew = m.checkSeq(s, cmd.Target)
		if isNew {
			reply = m.storeCanceled(s, cmd.Target, 0)
		}
	}
	h := m.holds[reply.Token]
	acquired := reply.Code == locktable.Granted || reply.Code == locktable.Reentered
	if m.version > 1 && acquired && h != nil && h.session == s && !slices.Contains(h.names, cmd.Name) {
		return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.Invalid})
	}
	switch reply.Code { //nolint:exhaustive // other outcomes leave nothing to undo
	case locktable.Granted:
		m.cleanUp(cmd.Name)
		if h := m.findHold(cmd.Name, reply.Token); h != nil && m.isValid(h) && (h.session == s || h.session == nil) {
			m.undoGrant(h)
		}
	case locktable.Reentered:
		if h := m.findSessionHold(s, cmd.Name, reply.Token); h != nil {
			m.releaseLevel(h, locktable.Released)
		}
		reply = m.storeCanceled(s, cmd.Target, reply.Token)
	}
	return m.storeReply(s, cmd.Seq, reply)
}

// storeCanceled records Cancelled as the outcome of request seq, regardless of the type of that
// request.
func (m *Model) storeCanceled(s *sessionState, seq, token uint64) locktable.Reply {
	r := locktable.Reply{Code: locktable.Cancelled, Index: m.index, Token: token}
	s.results[seq] = result{reply: r}
	return r
}

func (m *Model) setValue(cmd *locktable.SetValue) locktable.Reply {
	if len(cmd.Value) > locktable.MaxValueLen {
		return locktable.Reply{Code: locktable.Invalid}
	}
	s, reply, isNew := m.startRequest(&cmd.Request, "set value", cmd.Token, cmd.Name)
	if !isNew {
		return reply
	}
	h := m.findSessionHold(s, cmd.Name, cmd.Token)
	if h == nil {
		h = m.findLease(cmd.Name, cmd.LeaseID, cmd.Token)
	}
	if h == nil {
		return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.NotHeld})
	}
	h.value = cmd.Value
	m.emitChanged(h.names)
	return m.storeReply(s, cmd.Seq, locktable.Reply{Code: locktable.OK, Token: h.token})
}
