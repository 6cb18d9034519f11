package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
	client "github.com/lockd/lockd/client/go"
)

const poolName = "orders"

// A fleet runs the members of a pool, and records when their shards start and stop. Only one
// goroutine at a time may call its methods.
type fleet struct {
	job     job
	ctx     context.Context //nolint:containedctx // the lifetime of the members
	fail    context.CancelCauseFunc
	all     []*member
	members []*member // the members that have joined and have not been stopped
	running sync.WaitGroup

	mu      sync.Mutex // guards the fields below, and member.shards
	owners  map[string]*member
	stopped map[string]time.Time
	starts  int
	gaps    []time.Duration // from the stop of a shard to its next start
}

type member struct {
	client *client.Client
	leave  context.CancelFunc
	cut    context.CancelFunc // closes the connections, and refuses new ones
	shards int
}

func newFleet(ctx context.Context, j job) *fleet {
	f := &fleet{job: j, owners: map[string]*member{}, stopped: map[string]time.Time{}}
	f.ctx, f.fail = context.WithCancelCause(ctx)
	return f
}

// connect returns a member that has not joined yet.
func (f *fleet) connect() *member {
	network, cut := context.WithCancel(context.WithoutCancel(f.ctx))
	dial := func(ctx context.Context, address string) (net.Conn, error) {
		if network.Err() != nil {
			return nil, net.ErrClosed
		}
		conn, err := new(net.Dialer).DialContext(ctx, "tcp", address)
		if err == nil {
			context.AfterFunc(network, func() { _ = conn.Close() })
		}
		return conn, err
	}
	c, err := client.New(client.Config{
		Endpoints: f.job.Endpoints, TTL: f.job.TTL, Dial: dial, Logger: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		panic(err) // the configuration is constant
	}
	m := &member{client: c, cut: cut}
	f.all = append(f.all, m)
	return m
}

func (f *fleet) join(m *member) {
	ctx, leave := context.WithCancel(f.ctx)
	m.leave = leave
	f.members = append(f.members, m)
	f.running.Go(func() {
		err := m.client.RunShards(ctx, poolName, func(ctx context.Context, l *client.Lock) error {
			f.setOwner(l.Item(), m)
			<-ctx.Done()
			f.setOwner(l.Item(), nil)
			return nil
		})
		if err != nil {
			f.fail(err)
		}
	})
}

func (f *fleet) setOwner(item string, m *member) {
	now := time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	switch owner := f.owners[item]; {
	case m != nil && owner != nil:
		f.fail(fmt.Errorf("shard %s has two owners", item))
	case m != nil:
		f.owners[item] = m
		f.starts++
		m.shards++
		if stopped, ok := f.stopped[item]; ok {
			f.gaps = append(f.gaps, now.Sub(stopped))
		}
	case owner != nil:
		delete(f.owners, item)
		f.stopped[item] = now
		owner.shards--
	}
}

// exit stops a member as a signal would.
func (f *fleet) exit(m *member) {
	m.leave()
	f.members = slices.DeleteFunc(f.members, func(other *member) bool { return other == m })
}

// kill stops a member without a message to the cluster.
func (f *fleet) kill(m *member) {
	m.cut()
	_ = rig.Sleep(f.ctx, 10*time.Millisecond) // the connections close asynchronously
	f.exit(m)
}

// takeGaps returns the gaps since the previous call.
func (f *fleet) takeGaps() []time.Duration {
	f.mu.Lock()
	defer f.mu.Unlock()
	gaps := f.gaps
	f.gaps = nil
	return gaps
}

// await polls until isDone, which it calls with f.mu held, returns true.
func (f *fleet) await(ctx context.Context, isDone func() bool) error {
	for {
		f.mu.Lock()
		done := isDone()
		f.mu.Unlock()
		if done {
			return nil
		}
		if err := errors.Join(context.Cause(f.ctx), rig.Sleep(ctx, time.Millisecond)); err != nil {
			return err
		}
	}
}

// awaitBalance waits until the members run all shards, in numbers that differ by at most one.
func (f *fleet) awaitBalance(ctx context.Context, size int) error {
	return f.await(ctx, func() bool {
		total, share := 0, size/len(f.members)
		for _, m := range f.members {
			if m.shards < share || m.shards > share+1 {
				return false
			}
			total += m.shards
		}
		return total == size
	})
}

// close stops all members, and returns the first failure of one.
func (f *fleet) close() error {
	err := context.Cause(f.ctx)
	f.fail(nil)
	var closing sync.WaitGroup
	for _, m := range f.all {
		closing.Go(func() {
			_ = m.client.Close(f.ctx) // the cluster is about to be discarded
			m.cut()
		})
	}
	closing.Wait()
	f.running.Wait()
	return err
}
