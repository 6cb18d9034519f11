package acceptance

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/access"
)

// pickPrefix returns a prefix for a query. The actor may be allowed to see only some of its locks.
func (a *actor) pickPrefix() string { return oneOf(a.rand, a.names...)[:oneOf(a.rand, 0, 0, 2)] }

// doPrefixQuery is like do, but for a query that omits hidden locks. The query must not be
// forbidden if the actor may see any lock with the prefix.
func (a *actor) doPrefixQuery(ctx context.Context, action, prefix string, f func(context.Context) error) {
	err := a.do(ctx, action, "", []string{prefix}, f)
	if errors.Is(err, client.ErrForbidden) && (prefix == "" || a.allowed(a.role, access.See, prefix)) {
		a.fail("wrongly forbidden", prefix, "%s: %s %q: %v", a.host, action, prefix, err)
	}
	a.countIf(err == nil && !a.allowed(a.role, access.See, prefix), action+" with partial rights")
}

// listedLock is a lock in a listing from either the Go client or the HTTP API.
type listedLock struct {
	Name   string        `json:"name"`
	Holder *listedHolder `json:"holder"`
}

type listedHolder struct {
	httpOrigin
	Identity string       `json:"identity"`
	Session  string       `json:"session"`
	Breaking bool         `json:"breaking"`
	Liveness httpLiveness `json:"liveness"`
}

// sessionText returns a session ID as it appears in JSON.
func sessionText(id client.SessionID) string {
	if id == (client.SessionID{}) {
		return ""
	}
	return id.String()
}

// listing is a query for locks and their holders.
type listing struct{ prefix, search, heldBy string }

func (q listing) matchesName(name string) bool {
	return strings.HasPrefix(name, q.prefix) && strings.Contains(name, strings.ToLower(q.search))
}

// list searches for locks with the Go client and the HTTP API, and checks the results.
func (a *actor) list(ctx context.Context) {
	q := listing{prefix: a.pickPrefix(), search: oneOf(a.rand, "", "", "x", "/X", "SEM")}
	if a.rand.IntN(4) == 0 {
		q.heldBy = oneOf(a.rand, a.hosts...).host
	}
	listWith := func(action string, fetch func(context.Context, listing) ([]listedLock, error)) {
		a.doPrefixQuery(ctx, action, q.prefix, func(ctx context.Context) error {
			start := time.Now()
			locks, err := fetch(ctx, q)
			if err == nil {
				a.checkListing(q, start, locks)
			}
			return err
		})
	}
	listWith("listing", a.fetchListing)
	listWith("HTTP listing", a.fetchHTTPListing)
}

func (a *actor) fetchListing(ctx context.Context, q listing) (locks []listedLock, err error) {
	options := []client.ReadOption{
		client.WithHolder(), client.WithLiveness(), client.NameContains(q.search),
		client.PageSize(oneOf(a.rand, 2, 0, 0)),
	}
	if q.heldBy != "" {
		options = append(options, client.HeldBy(q.heldBy))
	}
	summaries, err := collect(a.client.List(ctx, q.prefix, options...))
	for _, s := range summaries {
		l := listedLock{Name: s.Name}
		if s.HasHolder {
			l.Holder = &listedHolder{
				httpOrigin(s.Origin), s.Holder.Identity, sessionText(s.Session), s.Breaking,
				httpLiveness{s.Liveness.State.String(), s.Liveness.ExpiresIn.Milliseconds()},
			}
		}
		locks = append(locks, l)
	}
	return locks, err
}

func (a *actor) fetchHTTPListing(ctx context.Context, q listing) ([]listedLock, error) {
	query := url.Values{"prefix": {q.prefix}, "search": {q.search}, "limit": {"1000"}}
	if q.heldBy != "" {
		query.Set("held_by", q.heldBy)
	}
	var page struct{ Locks []listedLock }
	err := a.exchange(ctx, http.MethodGet, "/v1/locks?"+query.Encode(), nil, &page)
	return page.Locks, err
}

// checkListing checks a listing that started at start. It must include every matching lock that was
// held for the whole read.
func (a *actor) checkListing(q listing, start time.Time, locks []listedLock) {
	candidates := map[string][]grant{} // Matching holds that overlap the read, oldest first.
	for _, g := range a.oracle.grantsSince(start) {
		for _, name := range g.names {
			if q.matchesName(name) && strings.Contains(g.host, q.heldBy) && a.allowed(a.role, access.See, name) {
				candidates[name] = append(candidates[name], g)
			}
		}
	}
	holders := map[string]*listedHolder{}
	for i, l := range locks {
		a.requirePermission(a.role, access.See, "a listing", l.Name)
		if !q.matchesName(l.Name) || i > 0 && l.Name <= locks[i-1].Name || q.heldBy != "" && l.Holder == nil {
			a.fail("wrong listing", l.Name, "the listing %+v has %s at position %d", q, l.Name, i)
		}
		a.countIf(q.search != "", "search result")
		if holders[l.Name] = l.Holder; l.Holder != nil {
			a.checkListedHolder(l, start, candidates[l.Name])
		}
	}
	for name, grants := range candidates {
		if holders[name] == nil && slices.ContainsFunc(grants, func(g grant) bool { return g.heldSince(start) }) {
			a.fail("stale read", name, "the listing %+v has no holder of %s", q, name)
		}
	}
}

// checkListedHolder checks that a listed holder can have been the oldest of the candidates.
func (a *actor) checkListedHolder(l listedLock, start time.Time, candidates []grant) {
	h := l.Holder
	a.checkOrigin("a listed holder", l.Name, h.Identity, client.Origin(h.httpOrigin))
	if h.Session != "" {
		a.oracle.checkSessionLiveness(start, h.Session, h.Liveness.decode())
	}
	for _, g := range candidates {
		// A hold that is retained after its release has no session and is not reported as a lease.
		isLease := h.Liveness.decode().State == client.LivenessLease || g.isRetained
		if g.host == h.Identity && (g.session == "") == isLease && (h.Session == g.session || h.Session == "") &&
			(g.broken || !h.Breaking) {
			a.countIf(h.Breaking, "listed break")
			return
		}
		if g.heldSince(start) {
			break
		}
	}
	a.fail("wrong listing", l.Name, "%s is listed with %+v, which was not its oldest holder", l.Name, *h)
}

// sessionDetails is a session from either the Go client or the HTTP API.
type sessionDetails struct {
	httpOrigin
	Identity string        `json:"identity"`
	Liveness httpLiveness  `json:"liveness"`
	Holds    []sessionLock `json:"holds"`
	Waits    []sessionLock `json:"waits"`
}

type sessionLock struct {
	Names []string `json:"names"`
	Token uint64   `json:"token"`
	Mode  string   `json:"mode"`
}

func (l sessionLock) String() string { return fmt.Sprint(sorted(l.Names), " ", l.Mode, " ", l.Token) }

// listSessions checks the origin and the liveness of all sessions.
func (a *actor) listSessions(ctx context.Context, _ string) error {
	start := time.Now()
	sessions, err := collect(a.client.Sessions(ctx, client.WithLiveness()))
	for _, s := range sessions {
		a.checkSession(start, s.ID.String(), s.Identity, s.Origin, s.Liveness)
	}
	return err
}

func (a *actor) checkSession(start time.Time, id, identity string, origin client.Origin, l client.Liveness) {
	a.oracle.checkSessionLiveness(start, id, l)
	// The other sessions belong to the HTTP API or to rawAcquire.
	if slices.ContainsFunc(a.hosts, func(h *appHost) bool { return h.host == identity }) {
		a.checkOrigin("a session", id, identity, origin)
	}
}

// showSession reads the holds and waits of a session that uses a random lock.
func (a *actor) showSession(ctx context.Context) {
	id, ok := a.oracle.pickSession(a.rand, oneOf(a.rand, a.names...))
	if !ok {
		return
	}
	_ = a.do(ctx, "show session", access.See, []string{""}, func(ctx context.Context) error {
		start, before := time.Now(), a.oracle.locksOfSession(id.String())
		s, err := a.fetchSession(ctx, id)
		if err != nil {
			return err
		}
		a.checkSession(start, id.String(), s.Identity, client.Origin(s.httpOrigin), s.Liveness.decode())
		a.countIf(len(s.Holds) > 0, "session with holds")
		a.countIf(len(s.Waits) > 0, "session with waits")
		a.oracle.checkSessionLocks(id.String(), start, before, slices.Concat(s.Holds, s.Waits))
		return nil
	})
}

func (a *actor) fetchSession(ctx context.Context, id client.SessionID) (s sessionDetails, err error) {
	if a.rand.IntN(3) == 0 {
		err = a.exchange(ctx, http.MethodGet, "/v1/sessions/"+id.String(), nil, &s)
		return s, err
	}
	info, err := a.client.SessionInfo(ctx, id, client.WithLocks(), client.WithLiveness())
	if err != nil || info.Locks == nil {
		return s, err
	}
	convert := func(locks []client.SessionLock) (list []sessionLock) {
		for _, l := range locks {
			list = append(list, sessionLock{l.Names, l.Token, l.Mode.String()})
		}
		return list
	}
	return sessionDetails{
		httpOrigin(info.Origin), info.Identity,
		httpLiveness{info.Liveness.State.String(), info.Liveness.ExpiresIn.Milliseconds()},
		convert(info.Locks.Holds), convert(info.Locks.Waits),
	}, nil
}
