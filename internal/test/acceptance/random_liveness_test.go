package acceptance

import (
	"context"
	"fmt"
	"net/http"
	"time"

	"github.com/lockd/lockd/client/go"
)

// expirySlack is how much earlier than reported a session or lease may expire. It allows for the
// delay between the leader and a slow follower, and for the margin that a leader adds to each TTL.
const expirySlack = 300 * time.Millisecond

// httpLiveness is the JSON form of client.Liveness.
type httpLiveness struct {
	State       string `json:"state"`
	ExpiresInMS int64  `json:"expires_in_ms"`
}

func (l httpLiveness) decode() client.Liveness {
	out := client.Liveness{ExpiresIn: time.Duration(l.ExpiresInMS) * time.Millisecond}
	for state := client.LivenessUnknown; state <= client.LivenessLease; state++ {
		if state.String() == l.State {
			out.State = state
		}
	}
	return out
}

// expiryForecast is a reported ExpiresIn of either a session or a lease.
type expiryForecast struct {
	session   string
	token     uint64
	readAt    time.Time // Start of the read.
	expiresIn time.Duration
}

// checkSessionLiveness checks the liveness that a linearizable read reported for a session. The
// read started at readAt.
func (o *oracle) checkSessionLiveness(readAt time.Time, session string, l client.Liveness) {
	o.w.count("liveness: " + l.State.String())
	if l.State == client.LivenessLease || l.State != client.LivenessUnknown && l.ExpiresIn <= 0 {
		o.w.fail("liveness", "", "session %s has the liveness %+v", session, l)
	}
	o.addForecast(expiryForecast{session: session, readAt: readAt, expiresIn: l.ExpiresIn})
}

// checkLeaseLiveness is like checkSessionLiveness, but for a lease.
func (o *oracle) checkLeaseLiveness(readAt time.Time, g grant, l client.Liveness) {
	o.w.count("liveness: " + l.State.String())
	if l.State != client.LivenessLease && !g.isRetained || l.ExpiresIn <= 0 && !g.isUnlimited {
		o.w.fail("liveness", g.names[0], "the lease of %v with token %d has the liveness %+v", g.names, g.token, l)
	}
	o.addForecast(expiryForecast{token: g.token, readAt: readAt, expiresIn: l.ExpiresIn})
}

// checkRetainedLiveness is like checkSessionLiveness, but for a hold that has left its session and
// remains for its minimum hold time. ExpiresIn refers to the hold, which can outlast the session.
func (o *oracle) checkRetainedLiveness(readAt time.Time, g grant, l client.Liveness) {
	if l.State != client.LivenessUnknown || l.ExpiresIn <= 0 {
		o.w.fail("liveness", g.names[0], "the retained hold with token %d has the liveness %+v", g.token, l)
	}
	o.addForecast(expiryForecast{token: g.token, readAt: readAt, expiresIn: l.ExpiresIn})
}

func (o *oracle) addForecast(f expiryForecast) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if f.expiresIn > 0 {
		o.forecasts = append(o.forecasts, f)
	}
}

// checkForecasts checks that no session or lease expired earlier than reported. A session with a
// grace period is exempt, because a later disconnect shortens it.
func (o *oracle) checkForecasts() {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, f := range o.forecasts {
		var expiredAt time.Time
		var subject string
		if s := o.sessions[f.session]; s != nil && s.grace == 0 {
			expiredAt, subject = s.expiredAt, "session"
		} else if g := o.grants[f.token]; g != nil && g.endReason == client.EndExpired && !g.mayEndSooner {
			expiredAt, subject = g.endedAt, "lease"
		}
		if expiredAt.IsZero() {
			continue
		}
		o.w.count("forecast of a " + subject + " expiry")
		if expiredAt.Sub(f.readAt) < f.expiresIn-expirySlack {
			o.w.fail("early expiry", "", "%s %q (token %d) expired %v after a read at %v reported ExpiresIn %v",
				subject, f.session, f.token, expiredAt.Sub(f.readAt), f.readAt.Sub(o.w.start), f.expiresIn)
		}
	}
}

// checkHealthyClient checks that every kind of read reports a holder as connected, and continues
// to do so. It must be called after all faults have ended.
func (w *workload) checkHealthyClient(ctx context.Context) {
	const name = "b/healthy"
	ctx, cancel := context.WithTimeout(ctx, 3*settleTime)
	defer cancel()
	a := w.newAdmin("healthy client")
	var l *client.Lock
	w.eventually(ctx, "liveness", func() string {
		// The session may have expired during the faults without the client having noticed yet.
		var err error
		if l == nil || l.Err() != nil {
			if l, err = a.client.Lock(ctx, name); err != nil {
				return fmt.Sprint("the healed cluster does not grant locks: ", err)
			}
		}
		return a.describeUnconnected(ctx, name)
	})
	if l == nil {
		return
	}
	pause(ctx, time.Second)
	if text := a.describeUnconnected(ctx, name); text != "" {
		w.fail("liveness", name, "%s", text)
	}
	if a.ttl > time.Second && a.rand.IntN(2) == 0 {
		a.checkSilentClient(ctx, name)
	}
	_ = l.Unlock(ctx) // The lock is lost if the client was silent for too long.
}

// checkSilentClient stalls the connections of the actor, which holds name. It checks that the actor
// is no longer reported as connected shortly before its session expires. The session then expires,
// with or without a connection, so that the final history has both kinds of expired holder.
func (a *actor) checkSilentClient(ctx context.Context, name string) {
	a.trace("fault: stalled connections at %s", a.host)
	if a.seed.newRand("silent client").IntN(2) == 0 {
		a.cluster.Net.Reset(a.host)
	}
	a.eachNode(func(node string) { a.cluster.Net.Cut(node, a.host) })
	defer a.eachNode(func(node string) { a.cluster.Net.Heal(node, a.host) })
	pause(ctx, a.ttl*3/4)
	start := time.Now()
	info, _ := a.pinnedHost.client.Get(ctx, name, client.WithLiveness()) // The hold may have ended.
	a.checkDetails(start, info)
	if len(info.Holders) > 0 && info.Holders[0].Liveness.State == client.LivenessConnected {
		a.fail("liveness", name, "the silent holder of %s has the liveness %+v", name, info.Holders[0].Liveness)
	}
	pause(ctx, a.ttl)
}

// describeUnconnected describes a read that does not report the only holder of name as connected.
// It returns the empty string if there is none.
func (a *actor) describeUnconnected(ctx context.Context, name string) string {
	info, err := a.client.Get(ctx, name, client.WithLiveness())
	if err != nil || len(info.Holders) != 1 {
		return fmt.Sprintf("Get of %s returned %d holders and the error %v", name, len(info.Holders), err)
	}
	states := map[string]client.LivenessState{"Get": info.Holders[0].Liveness.State}
	// A failed read leaves its state unknown.
	session, _ := a.client.SessionInfo(ctx, info.Holders[0].Session, client.WithLiveness())
	states["SessionInfo"], states["Explain"], states["List"] = session.Liveness.State, 0, 0
	if why, _ := a.client.Explain(ctx, name); len(why.Lock.Holders) == 1 {
		states["Explain"] = why.Lock.Holders[0].Liveness.State
	}
	if locks, _ := collect(a.client.List(ctx, name, client.WithHolder(), client.WithLiveness())); len(locks) == 1 {
		states["List"] = locks[0].Liveness.State
	}
	for node := range nodeCount {
		host, caller := *a.appHost, *a
		host.node, caller.appHost = node, &host
		var lock httpLock
		err := caller.exchange(ctx, http.MethodGet, lockPath(name), nil, &lock)
		if err != nil || len(lock.Holders) != 1 {
			return fmt.Sprintf("n%d returned %d holders of %s and the error %v", node+1, len(lock.Holders), name, err)
		}
		states["HTTP on "+a.cluster.Name(node)] = lock.Holders[0].Liveness.decode().State
	}
	for _, state := range states {
		if state != client.LivenessConnected {
			return fmt.Sprintf("the healthy holder of %s has the states %v", name, states)
		}
	}
	return ""
}
