package checker

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// TestCluster records and checks a run of three real nodes and real clients, during which leaders
// crash and clients are partitioned.
func TestCluster(t *testing.T) {
	tier.Full(t)
	synctest.Test(t, func(t *testing.T) {
		c := startRun(t, 6, func(d time.Duration) { time.Sleep(d) })
		for round := range 4 {
			time.Sleep(1500 * time.Millisecond)
			leader := c.leader()
			c.nodes.Crash(leader)
			host := fmt.Sprint("client", round)
			for i := range 3 {
				c.nodes.Net.Cut(host, c.nodes.Name(i))
			}
			time.Sleep(2500 * time.Millisecond)
			c.nodes.Run(leader)
			c.nodes.WaitReady()
			for i := range 3 {
				c.nodes.Net.Heal(host, c.nodes.Name(i))
			}
		}
		result := c.stopAndCheck()
		if err := result.Err(); err != nil {
			t.Error(err)
		}
		if result.Expiries < 1 || result.Reads < 20 || result.Renewals < 50 || result.Responses < 500 {
			t.Errorf("too little activity in the run: %+v", *result)
		}
		t.Logf("%+v", *result)
	})
}

// clusterRun is a test cluster with recording clients.
type clusterRun struct {
	t         *testing.T
	dir       string
	sleep     func(time.Duration) // advances the bubble's clock
	nodes     *testcluster.Cluster
	recorders []*EntryRecorder
	files     []string
	stop      context.CancelFunc
	workers   sync.WaitGroup
	resource  fencedCounter
}

// fencedCounter is a resource that rejects writes with stale fencing tokens.
type fencedCounter struct {
	mu                            sync.Mutex // guards the fields below
	highestToken, value, writeSeq uint64
}

func (f *fencedCounter) read() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.value
}

func (f *fencedCounter) write(token, value uint64) (writeSeq uint64, ok bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if token < f.highestToken {
		return 0, false
	}
	f.highestToken, f.value, f.writeSeq = token, value, f.writeSeq+1
	return f.writeSeq, true
}

func startRun(t *testing.T, clients int, sleep func(time.Duration)) *clusterRun {
	c := &clusterRun{t: t, dir: t.TempDir(), sleep: sleep}
	start := time.Now()
	clock := func() int64 { return int64(time.Since(start)) + 1 }
	for i := range 3 {
		a, err := OpenEntryRecorder(filepath.Join(c.dir, fmt.Sprint("applied-", i)), fmt.Sprint("n", i))
		if err != nil {
			t.Fatal(err)
		}
		a.UseClock(clock)
		c.recorders = append(c.recorders, a)
	}
	c.nodes = testcluster.StartBubble(t, 3, func(i int, cfg *lockd.Config) { cfg.Applied = c.recorders[i].Applied })
	ctx, stop := context.WithCancel(t.Context())
	c.stop = stop
	for i := range clients {
		r := c.recorder(fmt.Sprint("client", i), clock)
		c.workers.Go(func() { c.runClient(ctx, i, r) })
	}
	return c
}

func (c *clusterRun) recorder(name string, clock func() int64) *Recorder {
	path := filepath.Join(c.dir, name)
	f, err := os.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { _ = f.Close() })
	c.files = append(c.files, path)
	r := NewRecorder(f, name)
	r.UseClock(clock)
	return r
}

func (c *clusterRun) leader() int {
	for i := range 3 {
		if s, err := c.nodes.Server(i).Status(c.t.Context()); err == nil && s.Role == "leader" {
			return i
		}
	}
	c.t.Fatal("cluster has no leader")
	return 0
}

// runClient performs random operations until ctx is done.
func (c *clusterRun) runClient(ctx context.Context, i int, r *Recorder) {
	cl, err := client.New(client.Config{
		Endpoints: c.nodes.Endpoints(), TTL: time.Second, Dial: r.Dial(c.nodes.Net.Host(fmt.Sprint("client", i)).Dial),
	})
	if err != nil {
		c.t.Error(err)
		return
	}
	// Close may fail for a partitioned client.
	defer func() { _ = cl.Close(context.WithoutCancel(ctx)) }()
	rng := rand.New(rand.NewPCG(uint64(i), 5))
	for n := 0; ctx.Err() == nil; n++ {
		key := fmt.Sprintf("k%d/%d", rng.IntN(2), n/20)
		opCtx, cancel := context.WithTimeout(ctx, 700*time.Millisecond)
		switch rng.IntN(6) {
		case 0:
			c.query(opCtx, cl, r, key)
		case 1:
			c.lock(opCtx, cl, r, Operation{Kind: Acquire, Keys: []string{"s"}, Mode: Shared}, rng, client.Shared())
		case 2:
			c.lock(opCtx, cl, r, Operation{Kind: Acquire, Keys: []string{"n"}, Mode: Slot, Limit: 2},
				rng, client.Slots(2))
		case 3:
			c.lease(opCtx, cl, r, rng)
		case 4:
			c.lock(opCtx, cl, r, Operation{Kind: Acquire, Keys: []string{key}, Mode: Exclusive, Try: true}, rng)
		default:
			c.lock(opCtx, cl, r, Operation{Kind: Acquire, Keys: []string{"counter"}, Mode: Exclusive}, rng)
		}
		cancel()
	}
	if err := r.Err(); err != nil {
		c.t.Error(err)
	}
}

func (c *clusterRun) query(ctx context.Context, cl *client.Client, r *Recorder, key string) {
	p := r.Begin(Operation{Kind: Query, Keys: []string{key}})
	info, err := cl.Get(ctx, key)
	if errors.Is(err, client.ErrNotFound) {
		err = nil
	}
	if err != nil {
		p.Done(err)
		return
	}
	p.End(OK, "", func(o *Operation) { o.Index, o.Token = info.Index, lastHolderToken(info) })
}

func lastHolderToken(info client.LockInfo) (token uint64) {
	for _, h := range info.Holders {
		token = h.Token
	}
	return token
}

func (c *clusterRun) lock(
	ctx context.Context,
	cl *client.Client,
	r *Recorder,
	o Operation,
	rng *rand.Rand,
	opts ...client.Option,
) {
	p := r.Begin(o)
	lock := cl.Lock
	if o.Try {
		lock = cl.TryLock
	}
	l, err := lock(ctx, o.Keys[0], opts...)
	p.Granted(l, err)
	if err != nil {
		return
	}
	if o.Keys[0] == "counter" {
		c.write(r, l, rng)
	}
	c.sleep(time.Duration(rng.IntN(20)) * time.Millisecond)
	if rng.IntN(30) == 0 {
		select {
		case <-l.Context().Done():
			r.Note(Operation{Kind: Lost, Keys: o.Keys, Token: l.Token()})
			return
		case <-time.After(2 * time.Second):
			// The release below needs a context that has not expired.
			if ctx.Err() != nil {
				ctx = context.WithoutCancel(ctx)
			}
		}
	}
	r.NoteHeld(l, o.Keys...)
	q := r.Begin(Operation{Kind: Release, Keys: o.Keys, Token: l.Token()})
	q.Done(l.Unlock(ctx))
}

func (c *clusterRun) write(r *Recorder, l *client.Lock, rng *rand.Rand) {
	for range 3 {
		value := c.resource.read()
		p := r.Begin(Operation{Kind: Write, Keys: []string{"resource"}, Token: l.Token()})
		c.sleep(time.Duration(rng.IntN(10)) * time.Millisecond)
		if l.Err() != nil {
			p.End(Rejected, "lost", nil)
			return
		}
		writeSeq, ok := c.resource.write(l.Token(), value+1)
		if !ok {
			p.End(Rejected, "stale", nil)
			return
		}
		p.End(OK, "", func(o *Operation) { o.Previous, o.WriteSeq = value, writeSeq })
	}
}

func (c *clusterRun) lease(ctx context.Context, cl *client.Client, r *Recorder, rng *rand.Rand) {
	keys := []string{"lease"}
	p := r.Begin(Operation{Kind: Acquire, Keys: keys, Mode: Exclusive, Lease: true})
	l, err := cl.AcquireLease(ctx, "lease", time.Second)
	p.Granted(l, err)
	if err != nil {
		return
	}
	if rng.IntN(2) == 0 {
		p = r.Begin(Operation{Kind: Renew, Keys: keys, Token: l.Token(), Lease: true})
		p.Granted(l, l.Renew(ctx, 2*time.Second))
	}
	if rng.IntN(2) == 0 {
		p = r.Begin(Operation{Kind: HandOver, Keys: keys, Previous: l.Token(), Mode: Exclusive, Lease: true})
		next, err := l.TakeOver(ctx, time.Second)
		p.Granted(next, err)
		if err != nil {
			return
		}
		l = next
	}
	p = r.Begin(Operation{Kind: Release, Keys: keys, Token: l.Token(), Lease: true})
	p.Done(l.Release(ctx))
}

// stopAndCheck stops the clients and checks the recorded history.
func (c *clusterRun) stopAndCheck() *Result {
	c.stop()
	c.workers.Wait()
	time.Sleep(3 * time.Second) // let the remaining sessions and leases expire
	synctest.Wait()
	h, err := Read(c.files...)
	if err != nil {
		c.t.Fatal(err)
	}
	var appliedLogs []*AppliedLog
	for i, a := range c.recorders {
		appliedLog, err := ReadAppliedLog(filepath.Join(c.dir, fmt.Sprint("applied-", i)))
		if err != nil {
			c.t.Fatal(err)
		}
		appliedLogs = append(appliedLogs, appliedLog)
		c.t.Cleanup(func() {
			if err := a.Close(); err != nil {
				c.t.Error(err)
			}
		})
	}
	result, err := Check(h, appliedLogs, Options{
		Minimum: Minimum{
			Operations:    500,
			Grants:        200,
			Writes:        50,
			SearchedLocks: 20,
			Kinds:         map[Kind]int64{Renew: 5, HandOver: 5, Query: 30},
		},
		Faults:      map[string]int64{"leader crashes": 4},
		ExpirySlack: 2 * time.Second,
		Dir:         c.dir,
	})
	if err != nil {
		c.t.Fatal(err)
	}
	if slices.ContainsFunc(appliedLogs, func(a *AppliedLog) bool { return len(a.Entries) == 0 }) {
		c.t.Error("a node has an empty applied log")
	}
	return result
}
