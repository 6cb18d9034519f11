package model

import (
	"cmp"
	"slices"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

func (m *Model) findSession(ref session.Ref) *sessionState {
	if s := m.sessions[ref.ID]; s != nil && s.Life == ref {
		return s
	}
	return nil
}

// assignAccount moves s to the given account and reports whether it succeeded. It fails if the move
// would exceed the account's quotas, unless the session had no account before.
func (m *Model) assignAccount(s *sessionState, account *locktable.Account) bool {
	prevAccount := s.account
	if account == nil || prevAccount == account.Name {
		return true
	}
	s.account = account.Name
	u := m.usage(account.Name)
	withinQuota := (account.Sessions == 0 || u.Sessions <= int(account.Sessions)) &&
		(account.Holds == 0 || u.Holds+u.Waits <= int(account.Holds)) &&
		(account.Waits == 0 || u.Waits <= int(account.Waits))
	if prevAccount == "" || withinQuota {
		return true
	}
	s.account = prevAccount
	return false
}

func (s *sessionState) hasOnlyWaiters() bool {
	for _, w := range s.waiters {
		if w.outcome.Code == 0 {
			return len(s.holds) == 0
		}
	}
	return false
}

func (m *Model) open(c *locktable.Open) locktable.Reply {
	if c.TTL < session.MinTTL || c.TTL > session.MaxTTL ||
		(c.Grace != 0 && (c.Grace < session.MinTTL || c.Grace > c.TTL)) ||
		len(c.Metadata) > session.MaxMetadata || (m.version > 1 && c.ID == (session.ID{})) {
		return locktable.Reply{Code: locktable.Invalid}
	}
	s := m.sessions[c.ID]
	if s == nil {
		if c.For != nil {
			if c.For.Sessions > 0 && m.usage(c.For.Name).Sessions >= int(c.For.Sessions) {
				return locktable.Reply{Code: locktable.SessionQuota}
			}
		}
		s = &sessionState{
			Life: session.Ref{ID: c.ID, Index: m.index}, TTL: c.TTL, Grace: c.Grace,
			results: map[uint64]result{}, holds: map[uint64]*hold{}, waiters: map[uint64]*waiter{},
		}
		m.assignAccount(s, c.For)
		m.sessions[c.ID] = s
		m.emit(locktable.Effect{Kind: locktable.Opened, Session: s.Life})
	}
	return locktable.Reply{Code: locktable.OK, Index: s.Life.Index}
}

// endSession marks s as ended. Its holds and waiters become invalid immediately, but remain in
// place until they are cleaned up.
func (m *Model) endSession(s *sessionState, reason locktable.EndReason) {
	s.endReason = reason
	s.endedAt = m.clock
	s.endIndex = m.index
	delete(m.sessions, s.Life.ID)
	m.endedSessions = append(m.endedSessions, s)
	m.emit(locktable.Effect{Kind: locktable.Ended, Session: s.Life, How: reason})
}

// cleanUpSessions removes the holds and waiters of ended sessions, and then grants the freed locks
// to their waiters. Sessions are processed in the order in which they ended. Sessions that ended in
// the same log entry are processed in the order in which they were opened. The holds and waiters of
// a session are removed in creation order.
func (m *Model) cleanUpSessions() {
	slices.SortFunc(m.endedSessions, func(a, b *sessionState) int {
		return cmp.Or(cmp.Compare(a.endIndex, b.endIndex), cmp.Compare(a.Life.Index, b.Life.Index))
	})
	for _, s := range m.endedSessions {
		type record struct {
			index, token uint64
			remove       func()
		}
		var records []record
		for _, h := range s.holds {
			records = append(records, record{h.index, h.token, func() { m.endHold(h, s.endReason, s.endedAt) }})
		}
		for _, w := range s.waiters {
			records = append(records, record{w.index, ^uint64(0), func() { m.dropWaiter(w) }})
		}
		slices.SortFunc(records,
			func(a, b record) int { return cmp.Or(cmp.Compare(a.index, b.index), cmp.Compare(a.token, b.token)) })
		for _, r := range records {
			r.remove()
		}
	}
	m.endedSessions = nil
	m.grantFreedLocks()
}

func (m *Model) tick() {
	for m.clock >= m.embargoEnd && len(m.deferredLocks) > 0 {
		m.grantDeferred(m.deferredLocks[0])
	}
	m.cleanUpSessions()
}

func (m *Model) endEmbargo() locktable.Reply {
	if m.version < locktable.VersionMinHold {
		return locktable.Reply{Code: locktable.Invalid}
	}
	m.embargoEnd = min(m.embargoEnd, m.clock)
	m.tick()
	return locktable.Reply{Code: locktable.OK}
}

// incarnate starts a new cluster incarnation, as a restore from a backup does. It ends all sessions
// and starts an embargo, during which no locks are granted.
func (m *Model) incarnate(c *locktable.Incarnate) locktable.Reply {
	switch c.Incarnation {
	case [16]byte{}:
		return locktable.Reply{Code: locktable.Invalid}
	case m.incarnation:
		return locktable.Reply{Code: locktable.OK, Token: m.lastToken}
	}
	isFirstIncarnation := m.lastToken == 0 && m.incarnation == [16]byte{}
	seed := max(c.Seed, m.lastToken)
	if !isFirstIncarnation && !c.Exact {
		seed = max(seed, m.lastToken+1<<42)
	}
	if seed > locktable.MaxSeed {
		return locktable.Reply{Code: locktable.Invalid}
	}
	if !isFirstIncarnation {
		embargo := c.Wait
		if embargo < 0 {
			embargo = locktable.MinEmbargo
			for _, s := range m.sessions {
				embargo = max(embargo, s.TTL)
			}
		}
		if c.ResetEmbargo {
			m.embargoEnd = 0
		}
		m.embargoEnd = max(m.embargoEnd, addSaturating(m.clock, embargo))
	}
	m.lastToken, m.incarnation = seed, c.Incarnation
	for _, h := range m.holds {
		h.restored = true
	}
	// Sessions that ended in the previous incarnation and are not yet cleaned up are treated as
	// ending now, together with the live ones.
	for _, s := range m.endedSessions {
		s.endedAt, s.endIndex = m.clock, m.index
	}
	for params := range m.LiveParams() {
		m.endSession(m.sessions[params.Life.ID], locktable.Forgotten)
	}
	return locktable.Reply{Code: locktable.OK, Token: m.lastToken}
}
