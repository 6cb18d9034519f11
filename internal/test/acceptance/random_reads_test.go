package acceptance

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/access"
)

// readOperation reads one name, or all names if global is set.
type readOperation struct {
	name   string
	global bool
	run    func(a *actor, ctx context.Context, name string) error
}

var readOperations = []readOperation{
	{"get", false, (*actor).get},
	{"get", false, (*actor).get},
	{"check tokens", false, (*actor).checkTokens},
	{"why", false, func(a *actor, ctx context.Context, name string) error {
		start := time.Now()
		why, err := a.client.Explain(ctx, name)
		a.requirePermission(a.role, access.See, "why", why.Elsewhere...)
		a.checkVisible(why.Lock)
		a.checkDetails(start, why.Lock)
		return err
	}},
	{"leader", false, func(a *actor, ctx context.Context, name string) error {
		_, err := a.client.Leader(ctx, name, client.Stale())
		return err
	}},
	{"list", false, func(a *actor, ctx context.Context, name string) error {
		option := oneOf(a.rand,
			client.Stale(), client.AfterName(name), client.HeldBy(a.host), client.HeldFor(time.Second))
		locks, err := collect(a.client.List(ctx, name[:2], option))
		for _, l := range locks {
			a.requirePermission(a.role, access.See, "list", l.Name)
		}
		return err
	}},
	{"top", true, func(a *actor, ctx context.Context, _ string) error {
		_, err := a.client.Top(ctx, 5)
		return err
	}},
	{"sessions", true, (*actor).listSessions},
	{"unknown session", true, func(a *actor, ctx context.Context, _ string) error {
		info, err := a.client.SessionInfo(ctx, a.newID())
		if err == nil {
			a.fail("wrong read", "", "a random session ID returned %v", info.ID)
		}
		return err
	}},
}

func collect[T any](results iter.Seq2[T, error]) (values []T, err error) {
	for value, err := range results {
		if err != nil {
			return values, err
		}
		values = append(values, value)
	}
	return values, nil
}

func (a *actor) read(ctx context.Context) {
	op, name := oneOf(a.rand, readOperations...), oneOf(a.rand, a.names...)
	if op.global {
		name = ""
	}
	earlier := a.pendingReleases()
	err := a.do(ctx, op.name, access.See, []string{name}, func(ctx context.Context) error {
		return op.run(a, ctx, name)
	})
	if err == nil {
		a.checkOrder("read", earlier)
	}
	if a.rand.IntN(8) == 0 {
		_ = a.do(ctx, "status", "", []string{""}, func(ctx context.Context) error {
			_, err := a.client.Status(ctx, oneOf(a.rand, a.cluster.Endpoints()...))
			return err
		})
	}
	if a.rand.IntN(8) == 0 {
		_ = a.do(ctx, "check certificate", "", []string{""}, func(ctx context.Context) error {
			got, err := a.client.CheckCertificate(ctx, nil)
			if got.Restricted {
				a.fail("wrong read", "", "a node without client certificates reports the restriction %+v", got)
			}
			return err
		})
	}
}

// readWindow records the state at the start of a linearizable read of one lock. The result of the
// read must include every hold that lasted for the whole read, and no hold that had ended before
// the read.
type readWindow struct {
	oracle        *oracle
	start         time.Time
	claimsAtStart []*claim
}

func (o *oracle) startRead(name string) readWindow {
	o.mu.Lock()
	defer o.mu.Unlock()
	return readWindow{o, time.Now(), o.validClaims(name)}
}

// check verifies the tokens that a completed read reported as held.
func (r readWindow) check(action, name string, heldTokens []uint64) {
	for _, c := range r.claimsAtStart {
		if !slices.Contains(heldTokens, c.token) && c.hold.Err() == nil && r.oracle.grantOf(c.token).endedAt.IsZero() {
			r.oracle.w.fail("stale read", name, "%s omits %v, which was valid before and after it", action, c)
		}
	}
	for _, token := range heldTokens {
		if g := r.oracle.grantOf(token); !g.endedAt.IsZero() && g.endedAt.Before(r.start) {
			r.oracle.w.fail("stale read", name, "%s of %s reports the ended token %d", action, name, token)
		}
	}
}

func (a *actor) get(ctx context.Context, name string) error {
	window, earlier := a.oracle.startRead(name), a.pendingReleases()
	info, err := a.client.Get(ctx, name, client.Limit(1000), client.WithLiveness())
	if err == nil || errors.Is(err, client.ErrNotFound) {
		a.checkOrder("read", earlier)
	}
	if err != nil {
		return err
	}
	a.checkVisible(info)
	a.checkDetails(window.start, info)
	var heldTokens []uint64
	for _, h := range info.Holders {
		if h.Ended == client.EndUnknown {
			heldTokens = append(heldTokens, h.Token)
		}
	}
	a.checkNotHeld(earlier, info.Holders)
	if len(info.Holders) == info.Held {
		window.check("Get", name, heldTokens)
	}
	return nil
}

func (a *actor) checkTokens(ctx context.Context, name string) error {
	window := a.oracle.startRead(name)
	tokens := []uint64{max(a.oracle.newestToken(), 1)}
	for _, c := range window.claimsAtStart {
		tokens = append(tokens, c.token)
	}
	valid, err := a.client.ValidTokens(ctx, name, tokens)
	if err == nil {
		window.check("ValidTokens", name, valid)
	}
	for _, token := range valid {
		if at := a.oracle.grantOf(token).releasedAt; at.index != 0 && at.appliedAt.Before(window.start) {
			a.fail("stale read", name, "token %d of %s is valid after its release", token, name)
		}
	}
	return err
}

// checkVisible checks that a lock's description reveals no forbidden name or lease secret.
func (a *actor) checkVisible(info client.LockInfo) {
	for _, w := range info.Waiters {
		a.requirePermission(a.role, access.See, "reading a waiter", w.Names...)
	}
	for _, h := range info.Holders {
		a.requirePermission(a.role, access.See, "reading a holder", h.Names...)
		if g := a.oracle.grantOf(h.Token); h.Lease != (client.LeaseID{}) && h.Lease == g.lease {
			a.requirePermission(a.role, access.Break, fmt.Sprint("reading the lease secret of ", g.names), g.names...)
		}
	}
}

// checkDetails checks the origin, liveness and pending break of each holder and waiter. The read
// started at start.
func (a *actor) checkDetails(start time.Time, info client.LockInfo) {
	for _, w := range info.Waiters {
		a.checkOrigin("a waiter", info.Name, w.Identity, w.Origin)
		a.oracle.checkSessionLiveness(start, w.Session.String(), w.Liveness)
	}
	for _, h := range info.Holders {
		g := a.oracle.grantOf(h.Token)
		if h.Ended != client.EndUnknown {
			continue // Only the lock-delay remains.
		}
		if h.Identity != g.host {
			a.fail("wrong read", info.Name, "token %d is held by %q, want %q", h.Token, h.Identity, g.host)
			continue
		}
		a.checkOrigin("a holder", info.Name, h.Identity, h.Origin)
		if b := h.Broken; b != nil {
			a.checkOperator("a holder", g, operator{b.By, b.Account, b.Reason})
		}
		switch {
		case g.session == "":
			a.oracle.checkLeaseLiveness(start, g, h.Liveness)
		case h.Retained != client.EndUnknown:
			a.oracle.checkRetainedLiveness(start, g, h.Liveness)
		default:
			a.oracle.checkSessionLiveness(start, g.session, h.Liveness)
		}
	}
}

// describeListedLeftover describes a lock that List still reports as held or awaited. It returns
// the empty string if there is none.
func (h *appHost) describeListedLeftover(ctx context.Context) string {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	locks, err := collect(h.client.List(ctx, ""))
	if err != nil {
		return fmt.Sprint("the healed cluster does not serve reads: ", err)
	}
	for _, l := range locks {
		if l.Held+l.Waiting > 0 {
			return fmt.Sprintf("%s is listed with %d holders and %d waiters", l.Name, l.Held, l.Waiting)
		}
	}
	return ""
}
