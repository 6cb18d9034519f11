//go:build unix

package endurance

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// grantsPerRound is the minimum number of acknowledged grants in each round of a test.
const grantsPerRound = 400

// A grantLog generates load and records the grants that the cluster has acknowledged.
type grantLog struct {
	mu           sync.Mutex // guards the fields below
	heldTokens   map[string]uint64
	leases       map[string]client.LeaseRef
	highestToken uint64 // highest acknowledged token
	grants       int
	paused       bool          // new grants are not recorded
	goalReached  chan struct{} // closed when grants reaches goal
	goal         int
}

func newGrantLog() *grantLog {
	return &grantLog{heldTokens: map[string]uint64{}, leases: map[string]client.LeaseRef{}}
}

// nextRound resumes recording and returns a channel that is closed after another grantsPerRound
// grants.
func (l *grantLog) nextRound() <-chan struct{} {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.paused, l.goal, l.goalReached = false, l.grants+grantsPerRound, make(chan struct{})
	return l.goalReached
}

// pauseRecording ignores all grants until the next call of nextRound.
func (l *grantLog) pauseRecording() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.paused = true
}

func (l *grantLog) newestToken() uint64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.highestToken
}

// recordGrant checks that token is above prevToken, which is the highest token at the time of the
// request. Unless recording is paused, it counts the grant and calls record with mu held.
func (l *grantLog) recordGrant(prevToken, token uint64, record func()) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	if token <= prevToken {
		return fmt.Errorf("got token %d, want one above %d, which was acknowledged before the request",
			token, prevToken)
	}
	if l.paused {
		return nil
	}
	record()
	l.highestToken = max(l.highestToken, token)
	if l.grants++; l.grants == l.goal {
		close(l.goalReached)
	}
	return nil
}

func (l *grantLog) untrackHold(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.heldTokens, name)
}

// runWorker acquires locks and leases with unique names until ctx is canceled. It releases every
// third lock.
func (l *grantLog) runWorker(ctx context.Context, c *client.Client, worker string) error {
	for n := 0; ctx.Err() == nil; n++ {
		name := fmt.Sprintf("%s/%d", worker, n)
		switch err := l.acquireOne(ctx, c, name, n); {
		case err == nil || ctx.Err() != nil:
		case errors.Is(err, client.ErrDiskFull): // back off and continue
			backoff := time.NewTimer(100 * time.Millisecond)
			select {
			case <-backoff.C:
			case <-ctx.Done():
			}
		default:
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	return nil
}

func (l *grantLog) acquireOne(ctx context.Context, c *client.Client, name string, n int) error {
	prevToken := l.newestToken()
	if n%5 == 4 {
		lease, err := c.AcquireLease(ctx, name, time.Hour)
		if err != nil {
			return err
		}
		return l.recordGrant(prevToken, lease.Token(), func() { l.leases[name] = lease.Ref() })
	}
	lock, err := c.Lock(ctx, name)
	if err != nil {
		return err
	}
	if err := l.recordGrant(prevToken, lock.Token(), func() { l.heldTokens[name] = lock.Token() }); err != nil ||
		n%3 != 0 {
		return err
	}
	l.untrackHold(name) // the state is unknown until Unlock returns
	return lock.Unlock(ctx)
}

// check verifies that the cluster still has every acknowledged hold and lease.
func (l *grantLog) check(ctx context.Context, t *testing.T, c *client.Client) {
	t.Helper()
	l.mu.Lock()
	var want []client.NamedToken
	for _, name := range slices.Sorted(maps.Keys(l.heldTokens)) {
		want = append(want, client.NamedToken{Name: name, Token: l.heldTokens[name]})
	}
	for _, name := range slices.Sorted(maps.Keys(l.leases)) {
		want = append(want, client.NamedToken{Name: name, Token: l.leases[name].Token})
	}
	l.mu.Unlock()
	if len(want) == 0 {
		t.Fatal("no grants were acknowledged")
	}
	lost := 0
	for batch := range slices.Chunk(want, 1000) {
		checks, err := c.CheckTokens(ctx, batch)
		if err != nil {
			t.Fatal(err)
		}
		for i, check := range checks {
			// A worker may have released the lock during the query.
			if check.Validity != client.TokenValid && l.isHeld(batch[i]) {
				lost++
				t.Errorf("%s: acknowledged token %d is %v, want valid", batch[i].Name, batch[i].Token, check.Validity)
			}
		}
	}
	t.Logf("checked %d acknowledged holds and leases, %d lost", len(want), lost)
}

func (l *grantLog) isHeld(n client.NamedToken) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.heldTokens[n.Name] == n.Token || l.leases[n.Name].Token == n.Token
}

// startWorkers runs the given number of workers, each with its own client, until stop is called.
func (l *grantLog) startWorkers(t *testing.T, endpoints []string, workers int) (stop func()) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for w := range workers {
		c := newClient(t, endpoints)
		wg.Go(func() {
			if err := l.runWorker(ctx, c, fmt.Sprint("w", w)); err != nil {
				t.Error(err)
			}
		})
	}
	return sync.OnceFunc(func() {
		cancel()
		wg.Wait()
	})
}

// newClient returns a client whose session TTL outlasts every outage in these tests.
func newClient(t *testing.T, endpoints []string) *client.Client {
	t.Helper()
	return testcluster.NewClient(t, client.Config{Endpoints: endpoints, TTL: 10 * time.Minute})
}
