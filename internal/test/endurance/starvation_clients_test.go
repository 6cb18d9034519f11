//go:build unix

package endurance

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
)

// busyClients is the load of TestBusyNodesKeepLeader. Some clients hold a lock for the entire test,
// and others repeatedly lock and unlock.
type busyClients struct {
	reader *client.Client
	held   []*client.Lock
	stop   func() int64

	mu        sync.Mutex
	incidents []incident
}

// recordIncident records a client error that occurred between from and now.
func (b *busyClients) recordIncident(from time.Time, description string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.incidents = append(b.incidents, incident{description, from, time.Now(), clientTolerance})
}

func (b *busyClients) recordedIncidents() []incident {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.Clone(b.incidents)
}

func startBusyClients(t *testing.T, endpoints []string) *busyClients {
	t.Helper()
	connect := func() *client.Client {
		c, err := client.New(client.Config{Endpoints: endpoints, TTL: busyTTL})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() {
			ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), busyTTL)
			defer cancel()
			_ = c.Close(ctx) // the nodes may have stopped already
		})
		return c
	}
	h := &busyClients{reader: connect()}
	for i := range 20 {
		l, err := connect().Lock(t.Context(), fmt.Sprint("held/", i))
		if err != nil {
			t.Fatal(err)
		}
		h.held = append(h.held, l)
		go func() {
			<-l.Context().Done()
			if err := l.Err(); err != nil {
				h.recordIncident(time.Now(), fmt.Sprintf("%s: %v", l.Name(), err))
			}
		}()
	}
	ctx, cancel := context.WithCancel(t.Context())
	var done []chan struct{}
	var pairs atomic.Int64
	for i := range 4 {
		c, finished := connect(), make(chan struct{})
		done = append(done, finished)
		go func() {
			defer close(finished)
			ticker := time.NewTicker(20 * time.Millisecond)
			defer ticker.Stop()
			for ctx.Err() == nil {
				start := time.Now()
				if err := lockAndUnlock(c, fmt.Sprint("contended/", i%2)); err != nil {
					h.recordIncident(start, err.Error())
				}
				pairs.Add(1)
				select {
				case <-ticker.C:
				case <-ctx.Done():
				}
			}
		}()
	}
	h.stop = func() int64 {
		cancel()
		for _, finished := range done {
			<-finished
		}
		return pairs.Load()
	}
	return h
}

// lockAndUnlock acquires a lock and releases it.
func lockAndUnlock(c *client.Client, name string) error {
	ctx, cancel := context.WithTimeout(context.Background(), busyTTL)
	defer cancel()
	l, err := c.Lock(ctx, name)
	if err == nil {
		err = l.Unlock(ctx)
	}
	return err
}

// finish stops the load and returns the number of lock and unlock pairs. It verifies that the
// cluster still has every lock that its client has not reported as lost.
func (b *busyClients) finish(t *testing.T) int64 {
	t.Helper()
	pairs := b.stop()
	for _, l := range b.held {
		check, err := b.reader.CheckToken(t.Context(), l.Name(), l.Token())
		if err != nil {
			t.Fatal(err)
		}
		if l.Err() == nil && check.Validity != client.TokenValid {
			t.Errorf("%s: got client error %v, but a %v token; want a valid token", l.Name(), l.Err(), check.Validity)
		}
	}
	return pairs
}
