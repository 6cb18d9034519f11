package gateway_test

import (
	"errors"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// A flood acquires new keys, like SET NX.
type flood struct {
	user
	sync.WaitGroup
	started                   int
	granted, rejected, failed atomic.Int64
	unsent                    atomic.Int64 // the caller left before the commit
}

func (f *flood) start(requests int) {
	for range requests {
		f.started++
		u, name := f.user, strconv.Itoa(f.started)
		f.Go(func() {
			switch err := u.do(func(tx *gateway.Txn) error { tx.DeclareTry(); return put(name, "v")(tx) }); {
			case err == nil:
				f.granted.Add(1)
			case errors.Is(err, client.ErrOverloaded):
				f.rejected.Add(1)
			case errors.Is(err, gateway.ErrCallerLeft) && !errors.Is(err, gateway.ErrOutcomeUnknown):
				f.unsent.Add(1)
			default:
				f.failed.Add(1)
			}
		})
	}
}

// countEntries returns the number of log entries that the cluster commits during f.
func (p pair) countEntries(t *testing.T, f func()) int64 {
	t.Helper()
	c := testcluster.NewClient(t, clientConfig(p.Cluster))
	before, err1 := c.Status(t.Context(), "")
	f()
	after, err2 := c.Status(t.Context(), "")
	if err := errors.Join(err1, err2); err != nil {
		t.Fatal(err)
	}
	return int64(after.Commit - before.Commit)
}

func TestFloodDelaysOnlyItsOwnAcquisitions(t *testing.T) {
	tier.System(t)
	withPair(t, func(t *testing.T, p pair) {
		p.delayResponses(400 * time.Millisecond) // limits the gateway to 1,120 acquisitions per second
		p.a.must(put("x", "v"))
		f, other := &flood{user: *p.a}, *p.a
		other.caller.Host = "other"
		entries := p.countEntries(t, func() {
			f.Go(func() {
				<-time.After(2 * time.Second)
				p.a.must(setTTL("x", time.Hour))
				p.a.must(remove("x"))
				other.must(put("x", "v"))
			})
			for range 40 {
				f.start(300)
				advance(100 * time.Millisecond)
			}
			f.Wait()
		})
		granted, rejected, failed := f.granted.Load(), f.rejected.Load(), f.failed.Load()
		if granted < 4000 || rejected < 6000 || failed > 0 || entries > granted*11/10 {
			t.Errorf("got %d grants, %d rejections, %d other errors and %d log entries; "+
				"want the excess rejected, and one entry per grant", granted, rejected, failed, entries)
		}
	})
}

// During a stall, the node sends Throttle once 256 requests wait. The gateway's limit is higher.
func TestThrottledAcquisitionsOfCallersThatLeaveCostNoEntries(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		var left atomic.Bool
		first, later := &flood{user: *p.a}, &flood{user: *p.a, started: 1000}
		var sent atomic.Bool
		later.caller.HasLeft = func() bool { // the gateway checks this before it sends a write
			if !left.Load() {
				sent.Store(true)
			}
			return left.Load()
		}
		p.delaySyncs(time.Second)
		for _, n := range []int{20, 280} {
			first.start(n)
			advance(400 * time.Millisecond) // beyond the target latency
		}
		later.start(300)
		advance(time.Millisecond)
		left.Store(true)
		p.delaySyncs(0)
		first.Wait()
		later.Wait()
		if sent.Load() {
			t.Error("the gateway sent an acquisition despite the throttle")
		}
		if first.granted.Load() != 300 || later.unsent.Load() != 300 {
			t.Errorf("got %d grants and %d unsent requests, want 300 each", first.granted.Load(), later.unsent.Load())
		}
	})
}

func TestTransactionRunsAgainAfterItsWait(t *testing.T) {
	withPair(t, func(t *testing.T, p pair) {
		p.delayResponses(300 * time.Millisecond)
		f := &flood{user: *p.a}
		f.start(500)
		advance(time.Millisecond)
		var lastRun time.Time
		p.a.must(func(tx *gateway.Txn) error {
			lastRun = time.Now()
			tx.DeclareTry()
			return put("x", "v")(tx)
		})
		if age := time.Since(lastRun); age > 400*time.Millisecond {
			t.Errorf("the committed run is %v old, want one round trip", age)
		}
		f.Wait()
		if f.granted.Load() != 500 {
			t.Errorf("got %d grants for a burst of 500", f.granted.Load())
		}
	})
}
