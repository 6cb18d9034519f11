package session_test

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/lockd/lockd/session"
)

const ms = time.Millisecond

// validityDeadline returns the time until which a client may assume that it holds its locks, given
// the send time of a confirmed keepalive. See level 1 in client/README.md.
func validityDeadline(sentAt, ttl time.Duration) time.Duration {
	return sentAt + ttl/100*99 - min(ttl/10, time.Second)
}

// jumpingClock is a monotonic clock that jumps at random.
type jumpingClock struct {
	interval         time.Duration // mean time between jumps; 0 means no jumps
	minJump, maxJump time.Duration
	nextJump, offset time.Duration
}

func (c *jumpingClock) read(r *rand.Rand, realTime time.Duration) time.Duration {
	for c.interval > 0 && realTime >= c.nextJump {
		if c.nextJump > 0 {
			c.offset += c.minJump + time.Duration(r.Int64N(int64(c.maxJump-c.minJump)+1))
		}
		c.nextJump += c.interval/2 + time.Duration(r.Int64N(int64(c.interval)))
	}
	return realTime + c.offset
}

// TestClockJumpsDoNotExpireSessionEarly drives a Keeper from a clock that jumps. A client stops
// sending keepalives, and its session must not expire before the client's validity deadline. The
// test also checks that cluster time, by which leases expire, never gains more on real time within
// one second than the safety margin of the shortest lease.
func TestClockJumpsDoNotExpireSessionEarly(t *testing.T) {
	for name, clock := range map[string]jumpingClock{
		"none":                   {},
		"occasional small jumps": {interval: 800 * ms, maxJump: 45 * ms},
		"frequent large jumps":   {interval: 100 * ms, minJump: 71 * ms, maxJump: time.Hour},
		"forward and backward":   {interval: 50 * ms, minJump: -time.Minute, maxJump: time.Minute},
		"stopped clock":          {interval: ms, minJump: -ms, maxJump: -ms},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range uint64(200) {
				r := rand.New(rand.NewPCG(seed, 1))
				if err := checkExpiry(r, clock, 1000*ms+time.Duration(r.IntN(3000))*ms); err != nil {
					t.Fatalf("seed %d: %v", seed, err)
				}
			}
		})
	}
}

// checkExpiry simulates a client that sends keepalives for a while and then stops. It returns an
// error if the session expires before the client's validity deadline.
func checkExpiry(r *rand.Rand, clock jumpingClock, ttl time.Duration) error {
	s := session.Params{Life: session.Ref{ID: session.ID{1}, Index: 1}, TTL: ttl}
	k := session.NewKeeper(1, clock.read(r, 0))
	k.Start(clock.read(r, 0), 0, func(yield func(session.Params) bool) { yield(s) })
	lastSent := ttl + time.Duration(r.Int64N(int64(ttl/ms)))*ms
	// minSkew is the minimum of cluster time minus real time in the current second.
	wakeAt, minSkew := time.Duration(0), time.Duration(0)
	for realTime, number := time.Duration(0), uint64(0); realTime < 20*ttl; realTime += ms {
		now := clock.read(r, realTime)
		if realTime <= lastSent && (lastSent-realTime)%(ttl/5).Truncate(ms) == 0 {
			number++
			// The forwarding node's clock is arbitrary.
			age := time.Duration(r.Int64N(int64(session.MaxTTL)))
			k.KeepAlive(now, session.KeepAlive{Life: s.Life, Number: number, Age: age})
		}
		skew := k.Stamp(now) - realTime
		if minSkew = min(minSkew, skew); realTime%time.Second == 0 {
			minSkew = skew
		}
		if skew-minSkew > 100*ms {
			return fmt.Errorf("cluster time gained %v on real time within one second", skew-minSkew)
		}
		if now < wakeAt && r.IntN(40) > 0 {
			continue
		}
		k.Step(now)
		out := k.Output(now, 1, session.Work{})
		wakeAt = out.Wake
		if out.Round > 0 {
			k.RoundDone(out.Round, 1)
		}
		if len(out.Expire) == 0 {
			continue
		}
		if deadline := validityDeadline(lastSent, ttl); realTime < deadline {
			return fmt.Errorf("TTL %v: session expired %v before the client's validity deadline", ttl,
				deadline-realTime)
		}
		return nil
	}
	return nil
}
