package gateway_test

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// A pair is one node with two gateways. Faults affect only the link of a.
type pair struct {
	*testcluster.Cluster
	a, b *user
}

func withPair(t *testing.T, f func(t *testing.T, p pair), options ...func(int, *lockd.Config)) {
	t.Helper()
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 1, options...)
		p := pair{Cluster: c, a: newUser(t, c, "")}
		other := client.Config{Endpoints: c.Endpoints(), Dial: c.Net.Host("other").Dial}
		p.b = &user{t, start(t, gateway.Options{Client: other}), p.a.caller}
		p.a.must(put("a", "opens the session"))
		p.b.must(put("b", "opens the session"))
		f(t, p)
	})
}

func (p pair) delaySyncs(d time.Duration)     { p.Nodes[0].Config.Disk.SetSyncDelay(d) }
func (p pair) delayRequests(d time.Duration)  { p.Net.DelayOneWay("gateway", p.Name(0), d) }
func (p pair) delayResponses(d time.Duration) { p.Net.DelayOneWay(p.Name(0), "gateway", d) }

func (u *user) mustFail(f func(*gateway.Txn) error, want error) {
	u.t.Helper()
	if err := u.do(f); !errors.Is(err, want) {
		u.t.Errorf("got error %v, want %v", err, want)
	}
}

func (u *user) expectHeld(want bool) {
	u.t.Helper()
	if key, _ := u.get("x"); key.Held != want {
		u.t.Errorf("held = %t, want %t", key.Held, want)
	}
}

// abandon starts a request whose client leaves after 100 ms, and returns at that time.
func (u *user) abandon(f func(*gateway.Txn) error) {
	var left atomic.Bool
	var wg sync.WaitGroup
	leaving := *u
	leaving.caller.HasLeft = left.Load
	wg.Go(func() { _ = leaving.do(f) })
	u.t.Cleanup(wg.Wait)
	advance(100 * time.Millisecond)
	left.Store(true)
}

func putFor(ttl time.Duration) func(*gateway.Txn) error {
	return func(tx *gateway.Txn) error { return tx.Put("x", []byte("v"), ttl) }
}

func confirm(tx *gateway.Txn) error {
	_, err := tx.Get("x")
	tx.Confirm("x")
	return err
}

func TestChangeHasNoEffectAfterItsError(t *testing.T) {
	withPair(t, func(_ *testing.T, p pair) {
		p.a.must(put("x", "v"))
		p.delayRequests(5100 * time.Millisecond)
		p.a.mustFail(remove("x"), gateway.ErrOutcomeUnknown)
		p.delayRequests(0)
		advance(10 * time.Second)
		p.b.expectHeld(true)
	})
}

func TestReadFollowsAnUncommittedChange(t *testing.T) {
	withPair(t, func(_ *testing.T, p pair) {
		p.a.must(put("x", "v"))
		p.delaySyncs(6 * time.Second)
		p.a.mustFail(remove("x"), gateway.ErrOutcomeUnknown)
		p.delaySyncs(0)
		p.b.expectHeld(false)
	})
}

func TestAbandonedRequestDoesNotEndALaterHold(t *testing.T) {
	for name, retake := range map[string]func(*gateway.Txn) error{
		"renewal": setTTL("x", gateway.Forever), "confirmation": confirm,
	} {
		t.Run("release before "+name, func(t *testing.T) {
			withPair(t, func(_ *testing.T, p pair) {
				p.a.must(putFor(gateway.Forever))
				p.delayRequests(300 * time.Millisecond)
				p.a.abandon(remove("x"))
				p.b.must(retake)
				advance(10 * time.Second)
				p.b.expectHeld(true)
			})
		})
		t.Run("acquisition before "+name, func(t *testing.T) {
			withPair(t, func(_ *testing.T, p pair) {
				p.delayResponses(300 * time.Millisecond)
				p.a.abandon(putFor(gateway.Forever))
				p.b.must(retake)
				advance(10 * time.Second)
				p.b.expectHeld(true)
			})
		})
	}
}

func TestAbandonedAcquisitionIsUndone(t *testing.T) {
	withPair(t, func(_ *testing.T, p pair) {
		p.delaySyncs(time.Second)
		p.a.abandon(putFor(gateway.Forever))
		p.a.expectHeld(false)
		p.b.expectHeld(false)
	})
}

func TestTTLStartsAtTheReply(t *testing.T) {
	for name, delay := range map[string]func(pair, time.Duration){
		"sync": pair.delaySyncs, "response": pair.delayResponses, "request": pair.delayRequests,
	} {
		for _, protocol := range []gateway.Protocol{gateway.Redis, gateway.Kubernetes} {
			for _, ttl := range []time.Duration{500 * time.Millisecond, 15 * time.Second} {
				t.Run(fmt.Sprint(name, "/", protocol, "/", ttl), func(t *testing.T) {
					withPair(t, func(_ *testing.T, p pair) {
						p.a.caller.Protocol = protocol
						delay(p, 900*time.Millisecond)
						time.AfterFunc(time.Millisecond, func() { delay(p, 0) })
						p.a.must(putFor(ttl))
						advance(ttl - gateway.MaxShortfall)
						p.b.expectHeld(true)
						advance(2 * gateway.MaxShortfall)
						p.b.expectHeld(false)
					})
				})
			}
		}
	}
}

func TestConcurrentRenewalKeepsTheMarginOfASlowReply(t *testing.T) {
	const ttl = 15 * time.Second
	for name, concurrent := range map[string]func(*gateway.Txn) error{
		"renewal": setTTL("x", ttl), "shorter renewal": setTTL("x", ttl-time.Millisecond), "new value": putFor(ttl),
	} {
		t.Run(name, func(t *testing.T) {
			withPair(t, func(_ *testing.T, p pair) {
				p.a.caller.Protocol, p.b.caller.Protocol = gateway.Kubernetes, gateway.Kubernetes
				time.AfterFunc(time.Millisecond, func() { p.b.must(concurrent) })
				p.a.must(func(tx *gateway.Txn) error {
					defer p.delayResponses(3 * time.Second) // after the read
					return putFor(ttl)(tx)
				})
				advance(ttl - gateway.MaxShortfall)
				p.b.expectHeld(true)
			})
		})
	}
}

func TestConcurrentRenewalsDoNotCompete(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.a.must(put("x", "v"))
		p.delaySyncs(200 * time.Millisecond)
		var wg sync.WaitGroup
		for range 50 {
			u := *p.b
			wg.Go(func() {
				if err := u.do(setTTL("x", time.Hour)); err != nil {
					t.Error(err)
				}
			})
		}
		wg.Wait()
	})
}

func TestAgeOfAKeyIncludesOutages(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.a.must(put("x", "v"))
		granted := time.Now()
		p.Crash(0)
		advance(2 * time.Second)
		p.Run(0)
		if key, _ := p.b.get("x"); !key.GrantedBy.Equal(granted) {
			t.Errorf("GrantedBy = %v, want %v", key.GrantedBy, granted)
		}
	})
}

func TestSlowDelayedReleaseSucceeds(t *testing.T) {
	withPair(t, func(_ *testing.T, p pair) {
		p.a.must(put("x", "v"))
		p.delaySyncs(300 * time.Millisecond)
		p.a.must(setTTL("x", 50*time.Millisecond))
	})
}

func TestSlowAcquisitionDoesNotOverrideAShorterTTL(t *testing.T) {
	withPair(t, func(_ *testing.T, p pair) {
		p.delayResponses(300 * time.Millisecond)
		time.AfterFunc(time.Millisecond, func() { p.b.must(setTTL("x", 2*time.Second)) })
		p.a.mustFail(putFor(time.Hour), gateway.ErrOutcomeUnknown)
		advance(2 * time.Second)
		p.b.expectHeld(false)
	})
}

func TestOutdatedTTLDoesNotUndoAnExtension(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.delayResponses(200 * time.Millisecond)
		var acquired sync.WaitGroup
		acquired.Go(func() {
			if err := p.a.do(putFor(3 * time.Second)); err != nil {
				t.Error(err)
			}
		})
		advance(time.Millisecond)
		p.delayResponses(0)
		advance(190 * time.Millisecond)
		p.b.must(func(tx *gateway.Txn) error {
			ttl, err := tx.TTL("x")
			if ttl == 0 {
				return err // a guess
			}
			acquired.Wait()
			advance(time.Millisecond) // for the trim
			return tx.SetTTL("x", ttl)
		})
		advance(2990 * time.Millisecond)
		p.b.expectHeld(true)
	})
}

func TestSlowCheckReportsTheCurrentTTL(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.a.must(putFor(4 * time.Second))
		p.delaySyncs(600 * time.Millisecond)
		var ttl time.Duration
		p.a.must(func(tx *gateway.Txn) (err error) {
			ttl, err = tx.TTL("x")
			tx.Confirm("x")
			return err
		})
		p.delaySyncs(0)
		if ttl > 3400*time.Millisecond {
			t.Errorf("TTL = %v after a commit of 0.6s, want at most 3.4s", ttl)
		}
	})
}

func TestChecksDoNotStarveADistantHolder(t *testing.T) {
	withPair(t, func(_ *testing.T, p pair) {
		p.a.must(putFor(time.Hour))
		p.delayRequests(30 * time.Millisecond)
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() {
			if err := errors.Join(p.a.do(setTTL("x", time.Hour)), p.a.do(remove("x"))); err != nil {
				p.a.t.Error(err)
			}
		})
		for range 600 {
			p.b.must(confirm)
			advance(10 * time.Millisecond)
		}
	})
}

func TestLeaseIsRenewableWithSlowSyncs(t *testing.T) {
	inCluster(t, func(t *testing.T, c *testcluster.Cluster) {
		delaySyncs := func(d time.Duration) {
			for _, n := range c.Nodes {
				n.Config.Disk.SetSyncDelay(d - d/100) // real disks do not finish together
			}
			c.Nodes[c.MustLeader()].Config.Disk.SetSyncDelay(d)
		}
		u := newUser(t, c, "")
		u.caller.Protocol, u.caller.ExpectsChange = gateway.Kubernetes, true
		u.must(putFor(15 * time.Second))
		advance(time.Millisecond)
		delaySyncs(2500 * time.Millisecond)
		for range 20 {
			advance(2 * time.Second)
			u.must(setTTL("x", 15*time.Second))
		}
		delaySyncs(0)
		advance(15*time.Second - gateway.MaxShortfall)
		u.expectHeld(true)
	})
}

func TestLeakingCallerLeavesTheReserveToOthers(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		value := strings.Repeat("v", gateway.MaxValueLen)
		p.a.caller.Owner = 1
		var err error
		for i := 0; err == nil; i++ {
			err = p.a.do(put(fmt.Sprint("leak", i), value))
		}
		if !errors.Is(err, client.ErrStateFull) {
			t.Fatalf("the leak ended with %v, want ErrStateFull", err)
		}
		p.a.caller.Owner = 2
		p.a.must(put("x", value))
	}, func(_ int, c *lockd.Config) { c.MaxState = 1 << 20 })
}
