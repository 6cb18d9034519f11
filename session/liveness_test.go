package session_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/session"
)

// TestLiveness runs scenarios for a session with a TTL of 15 seconds. Each expiry time includes the
// Keeper's margin of 100 ms for clock jumps.
func TestLiveness(t *testing.T) {
	const s, ms = time.Second, time.Millisecond
	ref := session.Ref{ID: session.ID{1}, Index: 7}
	var (
		k   *session.Keeper
		now time.Duration
	)
	wait := func(d time.Duration) {
		for end := now + d; now < end; {
			now += session.MaxLoopInterval
			k.Step(now)
			k.Output(now, 0, session.Work{})
		}
	}
	keepAlive := func(node uint64) { k.KeepAlive(now, session.KeepAlive{Life: ref, Node: node}) }
	disconnect := func(node uint64) { k.DisconnectedFrom(now, ref, node) }
	for _, test := range []struct {
		name               string
		grace              time.Duration
		newLeader          bool
		run                func()
		state              session.LivenessState
		age, closed, until time.Duration
	}{
		{
			name: "just opened", run: func() { wait(s) },
			state: session.LivenessConnected, age: s, until: 14100 * ms,
		},
		{
			name: "node failed and one keepalive was lost", run: func() { keepAlive(1); wait(6200 * ms) },
			state: session.LivenessConnected, age: 6200 * ms, until: 8900 * ms,
		},
		{
			name: "partitioned", run: func() { wait(s); keepAlive(1); wait(7 * s) },
			state: session.LivenessUnresponsive, age: 7 * s, until: 8100 * ms,
		},
		{
			name: "keepalive while the expiry waits for a disk",
			run: func() {
				wait(16 * s)
				k.RoundDone(1, 0)
				wait(s)
				keepAlive(1)
			},
			state: session.LivenessUnresponsive, until: ms,
		},
		{
			name: "killed", run: func() { keepAlive(1); wait(s); disconnect(1); wait(3 * s) },
			state: session.LivenessDisconnected, age: 4 * s, closed: 3 * s, until: 11100 * ms,
		},
		{
			name: "killed with a grace period", grace: 5 * s,
			run:   func() { wait(s); keepAlive(1); disconnect(1); wait(3 * s) },
			state: session.LivenessDisconnected, age: 3 * s, closed: 3 * s, until: 2100 * ms,
		},
		{
			name: "reconnected", grace: 5 * s, run: func() { keepAlive(1); disconnect(1); wait(3 * s); keepAlive(2) },
			state: session.LivenessConnected, until: 15100 * ms,
		},
		{
			name: "one of two connections closed", run: func() { keepAlive(1); keepAlive(2); disconnect(2) },
			state: session.LivenessConnected, until: 15100 * ms,
		},
		{
			name:  "both connections closed",
			run:   func() { wait(s); keepAlive(1); keepAlive(2); disconnect(2); disconnect(1) },
			state: session.LivenessDisconnected, until: 15100 * ms,
		},
		{
			name: "late report from a former node", run: func() { keepAlive(1); wait(s); keepAlive(2); disconnect(1) },
			state: session.LivenessConnected, until: 15100 * ms,
		},
		{
			name: "leader paused", run: func() { keepAlive(1); now += time.Minute; k.Step(now) },
			state: session.LivenessConnected, until: 15100 * ms,
		},
		{
			name: "past the deadline", run: func() { keepAlive(1); wait(16 * s) },
			state: session.LivenessUnresponsive, age: 16 * s, until: ms,
		},
		{name: "new leader", newLeader: true, run: func() { wait(8 * s) }, until: 7100 * ms},
		{
			name: "new leader after a keepalive", newLeader: true, run: func() { wait(s); keepAlive(1) },
			state: session.LivenessConnected, until: 15100 * ms,
		},
		{name: "ended", run: func() { k.Ended(ref) }},
	} {
		params := session.Params{Life: ref, TTL: 15 * s, Grace: test.grace}
		k, now = session.NewKeeper(1, 0), 0
		if test.newLeader {
			k.Start(now, 0, slices.Values([]session.Params{params}))
		} else {
			k.Start(now, 0, slices.Values([]session.Params{}))
			k.Opened(now, params)
		}
		test.run()
		got := k.Liveness(ref)
		want := session.Liveness{
			State: test.state, KeepAliveAge: test.age, DisconnectedFor: test.closed, ExpiresIn: test.until,
		}
		if got != want {
			t.Errorf("%s: got %+v, want %+v", test.name, got, want)
		}
	}
}

func TestLivenessWithLongTTL(t *testing.T) {
	ref := session.Ref{ID: session.ID{1}, Index: 1}
	k := session.NewKeeper(1, 0)
	k.Start(0, 0, slices.Values([]session.Params{}))
	k.Opened(0, session.Params{Life: ref, TTL: 10 * time.Minute})
	for now := time.Duration(0); now < 3*time.Minute; now += 10 * time.Millisecond {
		k.Step(now)
		want := session.LivenessConnected
		if now > 2*time.Minute+10500*time.Millisecond {
			want = session.LivenessUnresponsive
		}
		if got := k.Liveness(ref).State; got != want {
			t.Fatalf("after %v: got state %d, want %d", now, got, want)
		}
	}
}
