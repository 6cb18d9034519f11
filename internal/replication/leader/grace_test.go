package leader_test

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// holder is a session that holds the lock "a" and sends keepalives.
type holder struct {
	*fakeNode
	ref             session.Ref
	token           uint64
	keepAliveNumber uint64
}

func newHolder(t *testing.T, version uint64) *holder {
	t.Helper()
	n := newFakeNode(t)
	n.becomeLeader(1)
	if err := n.leader.Upgrade(t.Context(), 1, version); err != nil {
		t.Fatal(err)
	}
	h := &holder{fakeNode: n, ref: n.open(1, 0)}
	h.token = h.submit(&locktable.Acquire{
		Session: h.ref, Seq: 1, Names: []string{"a"}, Mode: locktable.Exclusive,
	}).Token
	return h
}

func (h *holder) submit(cmd locktable.Command) locktable.Reply {
	res, err := propose(h.leader, locktable.Encode(cmd))
	if err != nil {
		h.t.Error(err)
		return locktable.Reply{}
	}
	return res.Outcome.Reply
}

// keepAliveUntil sends keepalives until the given time, or until the hold ends.
func (h *holder) keepAliveUntil(end time.Duration) {
	for h.elapsed() < end && h.holds("a", h.token) {
		h.keepAliveNumber++
		h.leader.KeepAlive([]session.KeepAlive{{Life: h.ref, Number: h.keepAliveNumber}})
		time.Sleep(100 * time.Millisecond)
		synctest.Wait()
	}
}

func TestNewLeaderWaitsForRemainingGrace(t *testing.T) {
	const grace = 6 * ttl
	for name, c := range map[string]struct {
		version   uint64
		elections []time.Duration
		want      time.Duration
	}{
		"grace remains":       {locktable.MaxVersion, []time.Duration{2 * ttl, 4 * ttl}, grace},
		"less than a TTL":     {locktable.MaxVersion, []time.Duration{grace - ttl/2}, grace + ttl/2},
		"old cluster version": {locktable.VersionAccounts, []time.Duration{2 * ttl}, 2*ttl + grace},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				h := newHolder(t, c.version)
				h.submit(&locktable.Break{Name: "a", Token: h.token, Grace: grace})
				for i, at := range c.elections {
					h.keepAliveUntil(at)
					h.depose(raft.Term(2*i + 2))
					h.becomeLeader(raft.Term(2*i + 3))
				}
				h.keepAliveUntil(3 * grace)
				// Each election sets the cluster time back to the last tick, which delays the end
				// of the hold by at most one second.
				tolerance := time.Duration(len(c.elections)+1) * time.Second
				if elapsed := h.elapsed(); elapsed < c.want || elapsed > c.want+tolerance {
					t.Errorf("the hold ended after %v, want %v to %v", elapsed, c.want, c.want+tolerance)
				}
			})
		})
	}
}

// TestSlowBreakDoesNotShortenGrace delays the commit of a break. The holder measures its grace
// period from the last keepalive response that did not report the break. A new leader must not end
// the hold before that grace period has passed.
func TestSlowBreakDoesNotShortenGrace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const grace, delay = 6 * ttl, 3 * ttl
		h := newHolder(t, locktable.MaxVersion)
		h.set(func() { h.submitDelay = delay })
		go h.submit(&locktable.Break{Name: "a", Token: h.token, Grace: grace})
		h.keepAliveUntil(delay - 100*time.Millisecond)
		last := h.lastConfirmed()
		if last != h.keepAliveNumber {
			t.Errorf("last confirmed keepalive before the commit = %d, want %d", last, h.keepAliveNumber)
		}
		deadline := time.Duration(last-1)*100*time.Millisecond + grace

		h.keepAliveUntil(delay + ttl)
		h.depose(2)
		h.becomeLeader(3)
		h.keepAliveUntil(3 * grace)
		if elapsed := h.elapsed(); elapsed < deadline {
			t.Errorf("the hold ended after %v, before the holder's deadline of %v", elapsed, deadline)
		}
	})
}

// lastConfirmed returns the number of the newest confirmed keepalive.
func (h *holder) lastConfirmed() uint64 {
	return get(h.fakeNode, func() uint64 { return h.responses[len(h.responses)-1].Number })
}

// TestSlowBreaksDoNotStopClusterTime submits breaks faster than they commit. Each slow break pauses
// the cluster time, but the pauses must not add up.
func TestSlowBreaksDoNotStopClusterTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay, interval = time.Second, 100 * time.Millisecond
		h := newHolder(t, locktable.MaxVersion)
		h.set(func() { h.submitDelay = delay })
		rejected := 0
		for h.elapsed() < 10*delay {
			data := locktable.Encode(&locktable.Break{Name: "other", Token: 1, Grace: time.Minute})
			go func() {
				if _, err := propose(h.leader, data); errors.Is(err, raft.ErrBusy) {
					h.set(func() { rejected++ })
				} else if err != nil {
					t.Error(err)
				}
			}()
			h.keepAliveUntil(h.elapsed() + interval)
		}
		if clock, _ := h.leader.Clock(); clock < 3*delay || get(h.fakeNode, func() int { return rejected }) == 0 {
			t.Errorf("cluster time is %v after %v, want at least %v and a rejected break", clock, h.elapsed(), 3*delay)
		}
		time.Sleep(2 * delay) // lets the remaining breaks commit
	})
}

func TestSlowImmediateBreakDoesNotPauseClusterTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const delay = 2 * time.Second
		h := newHolder(t, locktable.MaxVersion)
		h.set(func() { h.submitDelay = delay })
		go h.submit(&locktable.Break{Name: "other", Token: 1, Now: true})
		h.keepAliveUntil(delay - 200*time.Millisecond)
		if clock, _ := h.leader.Clock(); clock != h.elapsed() {
			t.Errorf("cluster time = %v, want %v", clock, h.elapsed())
		}
		time.Sleep(delay) // lets the break commit
	})
}
