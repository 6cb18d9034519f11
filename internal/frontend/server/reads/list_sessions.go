package reads

import (
	"slices"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

func toWireSession(t *locktable.Table, p session.Params, metadata []byte) wire.Session {
	return wire.Session{
		Ref: p.Life.PublicRef(), TTL: p.TTL, Grace: p.Grace, Metadata: metadata, Account: t.SessionAccount(p.Life),
	}
}

// getSession returns a slice with the requested session, or nil if the session does not exist. It
// does not redact lock names, because the request requires the permission to see all locks.
func getSession(t *locktable.Table, req *wire.GetSession) []wire.Session {
	params, metadata, ok := t.Session(resolveSession(t, req.Session))
	if !ok {
		return nil
	}
	s := toWireSession(t, params, metadata)
	if req.WithLocks {
		addSessionLocks(t, params.Life, &s)
	}
	return []wire.Session{s}
}

// addSessionLocks adds as many holds and waits to s as fit in a response. Each list may use half of
// the space, so that many holds do not displace the waits.
func addSessionLocks(t *locktable.Table, ref session.Ref, s *wire.Session) {
	s.LocksListed = true
	add := func(list *[]wire.SessionLock, budget *page.Budget, l wire.SessionLock) bool {
		if len(*list) == wire.MaxEntries || !budget.Reserve(namesSize(l.Names)) {
			s.MoreLocks = true
			return false
		}
		*list = append(*list, l)
		return true
	}
	holdBudget := page.Budget(page.MaxBytes-len(s.Metadata)) / 2
	waitBudget := holdBudget
	for h := range t.SessionHolds(ref) {
		if !add(&s.Holds, &holdBudget, wire.SessionLock{Names: h.Names, Token: h.Token, Mode: h.Mode, Since: h.Since}) {
			break
		}
	}
	for w := range t.SessionWaiters(ref) {
		if !add(&s.Waits, &waitBudget, wire.SessionLock{Names: w.Names, Mode: w.Mode, Since: w.Since}) {
			break
		}
	}
}

// sessionLocksSize returns the total length of the lock names in s.
func sessionLocksSize(s *wire.Session) (n int) {
	for _, l := range slices.Concat(s.Holds, s.Waits) {
		for _, name := range l.Names {
			n += len(name)
		}
	}
	return n
}

// listSessions returns a page of the sessions that were opened after log index req.After.
func listSessions(t *locktable.Table, req *wire.ListSessions) (sessions []wire.Session, more bool) {
	budget := page.Budget(page.MaxBytes)
	for params := range t.LiveSessionsAfter(req.After) {
		_, metadata, ok := t.Session(params.Life)
		if !ok {
			continue
		}
		s := toWireSession(t, params, metadata)
		if len(sessions) >= page.Limit(req.Limit) || !budget.Reserve(len(s.Metadata), len(s.Account)) {
			return sessions, true
		}
		sessions = append(sessions, s)
	}
	return sessions, false
}
