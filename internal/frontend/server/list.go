package server

import (
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// list fills reply with one page of locks. The caller has set reply.Clock.
func (s *Server) list(t *locktable.Table, _ *query, req *wire.List, reply *wire.ListReply) {
	if reply.Filtered = req.FilterByHolder; reply.Filtered {
		s.history.listFiltered(t, reply.Clock, req, reply)
	} else {
		reply.Locks, reply.More = listLocks(t, req)
	}
}

// listLocks returns a page of locks sorted by name, starting after req.After.
func listLocks(t *locktable.Table, req *wire.List) (locks []wire.Summary, more bool) {
	budget := sizeBudget(maxResponseBytes)
	for _, name := range t.NamesAfter(req.Prefix, req.After, pageLimit(req.Limit)+1) {
		if len(locks) >= pageLimit(req.Limit) || !budget.reserve(len(name)) {
			return locks, true
		}
		if v, ok := t.Lock(name, 0); ok {
			locks = append(locks, toWireSummary(v))
		}
	}
	return locks, false
}

func toWireSummary(v locktable.View) wire.Summary {
	return wire.Summary{
		Name: v.Name, Limit: v.Limit, HolderCount: uint64(max(v.Held, 0)), WaiterCount: uint64(max(v.Queue,
			0)), NewestToken: v.Newest,
	}
}

func toWireSession(p session.Params, metadata []byte) wire.Session {
	return wire.Session{Ref: p.Life.PublicRef(), TTL: p.TTL, Grace: p.Grace, Metadata: metadata}
}

// getSession returns a slice with the requested session, or nil if the session does not exist.
func getSession(t *locktable.Table, req *wire.GetSession) []wire.Session {
	params, metadata, ok := t.Session(resolveSession(t, req.Session))
	if !ok {
		return nil
	}
	return []wire.Session{toWireSession(params, metadata)}
}

// listSessions returns a page of the sessions that were opened after log index req.After.
func listSessions(t *locktable.Table, req *wire.ListSessions) (sessions []wire.Session, more bool) {
	budget := sizeBudget(maxResponseBytes)
	for params := range t.LiveSessionsAfter(req.After) {
		_, metadata, ok := t.Session(params.Life)
		if !ok {
			continue
		}
		if len(sessions) >= pageLimit(req.Limit) || !budget.reserve(len(metadata)) {
			return sessions, true
		}
		sessions = append(sessions, toWireSession(params, metadata))
	}
	return sessions, false
}
