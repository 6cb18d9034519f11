package acceptance

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/access"
)

// backgroundRelease is a release whose Unlock has returned without waiting for the cluster.
type backgroundRelease struct {
	client  *client.Client
	session *client.Session
	name    string
	token   uint64
	// validUntil is the earliest time at which the client can lose the session, and with it the
	// release.
	validUntil time.Time
}

// releaseTracker records the background releases of all clients. It is safe for concurrent use.
type releaseTracker struct {
	mu       sync.Mutex // guards the fields below
	releases []backgroundRelease
	// closeDeadlines has an entry for each session whose Close has been called. At that deadline,
	// the client abandons the session's releases.
	closeDeadlines map[*client.Session]time.Time
	// reentries has the tokens of the holds that a request may have tried to re-enter. Such a
	// request makes the release block, even if it never reaches the log.
	reentries []uint64
}

// startReentry must be called before a reentrant request is made under parent, which may be nil.
func (t *releaseTracker) startReentry(req request, parent *claim) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for ; parent != nil; parent = parent.parent {
		if parent.mode == req.mode && slices.Equal(parent.names, req.names) {
			t.reentries = append(t.reentries, parent.token)
		}
	}
}

func (t *releaseTracker) mayBeReentered(token uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Contains(t.reentries, token)
}

// mayBeAbandoned reports whether the client may have stopped sending r.
func (t *releaseTracker) mayBeAbandoned(r backgroundRelease) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	deadline, isClosing := t.closeDeadlines[r.session]
	return !time.Now().Before(r.validUntil) || (isClosing && !time.Now().Before(deadline))
}

// add records r, unless Close may have ended the hold before Unlock did.
func (t *releaseTracker) add(r backgroundRelease) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, isClosing := t.closeDeadlines[r.session]; !isClosing {
		t.releases = append(t.releases, r)
	}
}

func (t *releaseTracker) all() []backgroundRelease {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.Clone(t.releases)
}

// startClose must be called before s is closed.
func (t *releaseTracker) startClose(s *client.Session, deadline time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closeDeadlines == nil {
		t.closeDeadlines = map[*client.Session]time.Time{}
	}
	t.closeDeadlines[s] = deadline
}

// isBinding reports whether the client must still order its calls after r. The rule does not
// determine the state of a hold that has other levels, or that a restore has revived.
func (w *workload) isBinding(r backgroundRelease) bool {
	g := w.oracle.grantOf(r.token)
	return !g.isReentered && g.restoredAt.IsZero() && !w.releases.mayBeAbandoned(r)
}

// isPending reports whether r is binding, and the log has neither r nor another end of its hold.
func (w *workload) isPending(r backgroundRelease) bool {
	g := w.oracle.grantOf(r.token)
	return g.releasedAt.index == 0 && g.endedAt.IsZero() && w.isBinding(r)
}

// pendingReleases returns the releases that a call of the actor's client must follow.
func (a *actor) pendingReleases() []backgroundRelease {
	return slices.DeleteFunc(a.releases.all(), func(r backgroundRelease) bool {
		return r.client != a.client || !a.isPending(r)
	})
}

// checkOrder is called when a call has succeeded. The log must have the releases that were pending
// at its start.
func (a *actor) checkOrder(action string, earlier []backgroundRelease) {
	for _, r := range earlier {
		a.countIf(a.isBinding(r), action+" after a background release")
		if a.isPending(r) {
			a.fail("release order", r.name, "%s: a %s returned before the release of token %d of %s",
				a.host, action, r.token, r.name)
		}
	}
}

// checkNotHeld checks the holders that a linearizable read has reported. A released hold may still
// be listed for its lock-delay or minimum hold time.
func (a *actor) checkNotHeld(earlier []backgroundRelease, holders []client.Holder) {
	for _, r := range earlier {
		isActive := func(h client.Holder) bool {
			return h.Token == r.token && h.Ended == client.EndUnknown && h.Retained == client.EndUnknown
		}
		if slices.ContainsFunc(holders, isActive) && a.isBinding(r) {
			a.fail("release order", r.name, "%s reads its released token %d of %s", a.host, r.token, r.name)
		}
	}
}

// trackRelease is called right before l is unlocked. The caller passes the error of the release to
// the returned function.
func (a *actor) trackRelease(req request, l *client.Lock) (finish func(error)) {
	r := backgroundRelease{a.client, l.Session(), l.Name(), l.Token(), l.ValidUntil()}
	if !req.inBackground || l.Err() != nil || a.releases.mayBeReentered(r.token) {
		return func(error) {}
	}
	return func(err error) {
		if errors.Is(err, client.ErrLockLost) || errors.Is(err, client.ErrClosed) {
			return
		}
		// The release needs hostLatency to reach a node.
		if a.oracle.grantOf(r.token).releasedAt.index != 0 || l.Err() == nil {
			a.fail("background release", r.name, "%s: the release of token %d of %s blocked, or left it valid (%v)",
				a.host, r.token, r.name, l.Err())
		}
		a.trace("client: %s releases token %d of %s in the background", a.host, r.token, r.name)
		a.countIf(req.mode == client.ModeSlot, "background release of a slot")
		a.releases.add(r)
	}
}

// closeSession closes s with the given method. The holds that were released before must not end
// with the session, which would discard their results.
func (a *actor) closeSession(ctx context.Context, s *client.Session, closeFunc func(context.Context) error) {
	_ = a.do(ctx, "close session", "", []string{""}, func(ctx context.Context) error {
		deadline, _ := ctx.Deadline()
		a.releases.startClose(s, deadline)
		earlier := slices.DeleteFunc(a.pendingReleases(), func(r backgroundRelease) bool { return r.session != s })
		if err := closeFunc(ctx); err != nil {
			return err
		}
		a.checkOrder("close", earlier)
		for _, r := range earlier {
			if g := a.oracle.grantOf(r.token); g.releasedAt.index == 0 && !g.broken && a.isBinding(r) {
				a.fail("release order", r.name, "%s: token %d of %s ended as %v without its release",
					a.host, r.token, r.name, g.endReason)
			}
		}
		return nil
	})
}

// lockRepeatedly acquires and releases an uncontended lock without pauses, so that each call finds
// a pending release. It sometimes uses its own session or client, and closes it right afterward.
func (a *actor) lockRepeatedly(ctx context.Context) {
	a = a.fork()
	switch a.rand.IntN(3) {
	case 0:
		if !a.openSession(ctx) {
			return
		}
		defer a.closeSession(ctx, a.session, a.session.Close)
	case 1:
		host := *a.appHost
		var err error
		if host.client, err = client.New(host.config); err != nil {
			a.fail("unexpected error", "", "%s: create a client: %v", a.host, err)
			return
		}
		a.appHost = &host
		defer a.closeSession(ctx, a.client.Session(), a.client.Close)
	}
	name := fmt.Sprint(a.pickName(access.Hold)[:2], "own", a.ownNames.Add(1), oneOf(a.rand, "", "", "sem"))
	for range 2 + a.rand.IntN(3) {
		if !a.lockOnce(ctx, name) {
			return
		}
		if a.rand.IntN(4) == 0 {
			_ = a.do(ctx, "get", access.See, []string{name}, func(ctx context.Context) error {
				return a.get(ctx, name)
			})
		}
	}
}

// lockOnce tries to acquire a lock that only the caller uses, and releases it in the background.
func (a *actor) lockOnce(ctx context.Context, name string) (acquired bool) {
	req := a.newRequestFor(name)
	req.isTry = true
	req.inBackground, req.slotCount = true, req.slotLimit
	var l *client.Lock
	acquired = a.acquire(ctx, req, func(ctx context.Context, options ...client.Option) (err error) {
		l, err = a.client.TryLock(ctx, name, options...)
		if errors.Is(err, client.ErrNotAcquired) && a.isFree(name) {
			a.fail("release order", name, "%s has released %s, but: %v", a.host, name, err)
		}
		return err
	})
	if acquired {
		a.delayRelease.Store(a.rand.IntN(2) == 0)
		a.unlock(ctx, req, l, a.setResult(a.registerClaim(req, l, l.Slot()), l))
	}
	return acquired
}

// isFree reports whether every hold of a lock has a binding release. A lost session can leave
// another grant behind, and a forfeited hold has a lock-delay.
func (a *actor) isFree(name string) bool {
	released := a.releases.all()
	return !slices.ContainsFunc(a.oracle.grantsSince(time.Time{}), func(g grant) bool {
		i := slices.IndexFunc(released, func(r backgroundRelease) bool { return r.token == g.token })
		mayBlock := i < 0 || !a.isBinding(released[i]) || g.isLost
		return g.names[0] == name && mayBlock
	})
}
