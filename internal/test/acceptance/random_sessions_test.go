package acceptance

import (
	"math/rand/v2"
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// loggedSession is a session according to the log.
type loggedSession struct {
	ref       session.Ref
	grace     time.Duration
	expiredAt time.Time // Zero unless the session has expired.
	// waits lists the lock names and the mode of every request that was queued, by sequence number.
	waits map[uint64]sessionLock
}

// requestKey identifies a hold by its token, or a wait by its sequence number.
type requestKey struct{ token, seq uint64 }

// publicID returns the ID under which responses report a session. It is zero for a lease.
func publicID(ref session.Ref) client.SessionID {
	if ref == (session.Ref{}) {
		return client.SessionID{}
	}
	return client.SessionID(ref.Public())
}

// recordSessions records the sessions that the entry at index opened or expired.
func (o *oracle) recordSessions(index uint64, command locktable.Command) {
	switch c := command.(type) {
	case *locktable.Open:
		if ref, ok := o.table.SessionAt(index); ok {
			s := &loggedSession{ref: ref, grace: c.Grace, waits: map[uint64]sessionLock{}}
			o.sessions[publicID(ref).String()] = s
		}
	case *locktable.Expire:
		for _, ref := range c.Lives {
			s := o.sessions[publicID(ref).String()]
			if _, _, isLive := o.table.Session(ref); !isLive && !c.Waiters && s.expiredAt.IsZero() {
				s.expiredAt = time.Now()
				o.w.trace("log: session %v expires", publicID(ref))
			}
		}
	}
}

func (o *oracle) recordWait(e *locktable.Event) {
	waits := o.sessions[publicID(e.Session).String()].waits
	waits[e.Seq] = sessionLock{Names: append(waits[e.Seq].Names, e.Name), Mode: e.Mode.String()}
}

// pickSession returns the session of a random holder or waiter of a lock.
func (o *oracle) pickSession(r *rand.Rand, name string) (id client.SessionID, ok bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	view, _ := o.table.Lock(name, 10)
	var refs []session.Ref
	for _, h := range view.Holders {
		if h.Session != (session.Ref{}) {
			refs = append(refs, h.Session)
		}
	}
	for _, w := range view.Waiters {
		refs = append(refs, w.Session)
	}
	if len(refs) == 0 {
		return id, false
	}
	return publicID(oneOf(r, refs...)), true
}

// locksOfSession returns the current holds and waits of a session.
func (o *oracle) locksOfSession(id string) map[requestKey]sessionLock {
	o.mu.Lock()
	defer o.mu.Unlock()
	s, locks := o.sessions[id], map[requestKey]sessionLock{}
	for _, g := range o.grants {
		// A hold that is retained for its minimum hold time no longer belongs to its session.
		if g.session == id && g.endedAt.IsZero() {
			view, _ := o.table.Lock(g.names[0], 100)
			inSession := func(h locktable.Holder) bool { return h.Token == g.token && h.Session == s.ref }
			if slices.ContainsFunc(view.Holders, inSession) {
				locks[requestKey{token: g.token}] = sessionLock{g.names, g.token, g.mode.String()}
			}
		}
	}
	for seq, wait := range s.waits {
		if reply, _ := o.table.Wait(s.ref, seq); reply.Code == locktable.Queued {
			locks[requestKey{seq: seq}] = wait
		}
	}
	return locks
}

// checkSessionLocks checks the holds and waits that a read reported for a session. The read started
// at start, when the session had the locks in before.
func (o *oracle) checkSessionLocks(id string, start time.Time, before map[requestKey]sessionLock, got []sessionLock) {
	listed := map[string]int{}
	for _, l := range got {
		listed[l.String()]++
	}
	required, allowed := map[string]int{}, map[string]int{}
	for key, l := range o.locksOfSession(id) {
		if _, ok := before[key]; ok {
			required[l.String()]++
		}
	}
	for _, g := range o.grantsSince(start) {
		if g.session == id {
			allowed[sessionLock{g.names, g.token, g.mode.String()}.String()]++
		}
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, wait := range o.sessions[id].waits {
		allowed[wait.String()]++
	}
	for l, n := range required {
		if listed[l] < n {
			o.w.fail("session locks", "", "session %s has the locks %v, which omit %s", id, got, l)
		}
	}
	for l, n := range listed {
		if n > allowed[l] {
			o.w.fail("session locks", "", "session %s has the locks %v, but the log has no such %s", id, got, l)
		}
	}
}
