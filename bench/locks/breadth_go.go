package main

import (
	"context"
	"errors"
	"iter"
	"maps"
	"path/filepath"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/client/go/guard"
)

// laneValue is the value that operations store.
const laneValue = "10.0.0.8:8080"

// goClient implements the operations with the Go client.
type goClient struct {
	*fixtureClient
	fixture
	config client.Config
	replay *spanReplay
}

func goActions(ctx context.Context, j job) (actions, error) {
	config, err := lockdConfig(j.Endpoints, j.TTL, client.PreferLeader)
	if err != nil {
		return nil, err
	}
	if j.Traced {
		config.TracerProvider = newTracerProvider()
	}
	connected, err := client.New(config)
	if err != nil {
		return nil, err
	}
	c := goClient{&fixtureClient{Client: connected}, j.Fixture, config, &spanReplay{}}
	all := c.lockActions(ctx)
	for _, more := range []actions{c.leaseActions(ctx), c.readActions(ctx), c.watchActions(ctx), c.guardActions(ctx)} {
		maps.Copy(all, more)
	}
	return all, nil
}

func noWork(context.Context, *client.Lock) error { return nil }

func expectBusy(err error) error { return expectError(err, client.ErrNotAcquired) }

// pair acquires and releases a lock.
func (c goClient) pair(ctx context.Context, name string, options ...client.Option) error {
	lock, err := c.Lock(ctx, name, options...)
	if err != nil {
		return err
	}
	return lock.Unlock(ctx)
}

func (c goClient) lockActions(ctx context.Context) actions {
	pair := func(l *lane) error { return c.pair(ctx, l.name) }
	nest := func(outer, inner string, options ...client.Option) error {
		return c.WithLock(ctx, outer, func(ctx context.Context, _ *client.Lock) error {
			return c.WithLock(ctx, inner, noWork, options...)
		}, options...)
	}
	briefly, yearly := client.MaxWait(time.Millisecond), client.Every(jobSchedule)
	return actions{
		keepOperation:  func(l *lane) error { return errorOf(c.Lock(ctx, l.newName())) },
		pairOperation:  pair,
		"traced":       pair,
		"handover":     pair,
		"replayed":     func(l *lane) error { return c.pairAndReplay(ctx, l) },
		"successor":    func(l *lane) error { return c.handOver(ctx, l.name) },
		"block":        func(l *lane) error { return c.WithLock(ctx, l.name, noWork) },
		"background":   func(l *lane) error { return c.pair(ctx, l.name, client.BackgroundRelease()) },
		"time-limit":   func(l *lane) error { return c.WithLock(ctx, l.name, noWork, client.AtMost(time.Hour)) },
		"refused":      func(*lane) error { return expectBusy(errorOf(c.TryLock(ctx, busyLock))) },
		"wait-timeout": func(*lane) error { return expectBusy(c.pair(ctx, busyLock, briefly)) },
		"priority":     func(*lane) error { return expectBusy(c.pair(ctx, busyLock, briefly, client.Priority(1))) },
		"min-hold":     func(l *lane) error { return c.WithLock(ctx, l.newName(), noWork, client.AtLeast(shortDelay)) },
		"shared":       func(*lane) error { return c.pair(ctx, readersLock, client.Shared()) },
		"semaphore":    func(*lane) error { return c.pair(ctx, semaphoreLock, client.Slots(semaphoreSlots)) },
		"set-slots":    func(*lane) error { return c.SetSlots(ctx, semaphoreLock, semaphoreSlots) },
		"nested":       func(l *lane) error { return nest(l.name, l.name+"-inner") },
		"reentered":    func(l *lane) error { return nest(l.name, l.name, client.Reentrant()) },
		"pool-item":    func(*lane) error { return c.pair(ctx, itemPool, client.AnyItem()) },
		"job-run":      func(l *lane) error { return c.WithLock(ctx, l.newName(), noWork, yearly) },
		"job-skipped": func(*lane) error {
			return expectError(c.WithLock(ctx, jobsPrefix+"0", noWork, yearly), client.ErrSkipped)
		},
		"connect": func(l *lane) error {
			other, err := client.New(c.config)
			if err != nil {
				return err
			}
			return errors.Join(other.WithLock(ctx, l.name, noWork), other.Close(ctx))
		},
		"several": func(l *lane) error {
			lock, err := c.LockAll(ctx, l.names())
			if err != nil {
				return err
			}
			return lock.Unlock(ctx)
		},
		"nested-wait": func(l *lane) error {
			return withState(l, func() (*client.Lock, error) {
				outer, err := c.Lock(ctx, l.name)
				return outer, errors.Join(err, c.enqueue(ctx, l.name))
			}, func(outer *client.Lock) error {
				return expectBusy(c.pair(outer.Context(), readersLock, briefly))
			})
		},
		"set-value": func(l *lane) error {
			return withState(l, func() (*client.Lock, error) { return c.Lock(ctx, l.name) },
				func(lock *client.Lock) error { return lock.SetValue(ctx, []byte(laneValue)) })
		},
		"break": func(l *lane) error {
			lock, err := c.Lock(ctx, l.name)
			if err != nil {
				return err
			}
			if err := c.Break(ctx, l.name, lock.Token(), client.BreakOptions{Now: true}); err != nil {
				return err
			}
			<-lock.Context().Done()
			return expectError(lock.Unlock(ctx), client.ErrLockLost)
		},
		"election": func(l *lane) error {
			return c.Lead(ctx, l.name, func(context.Context, *client.Leadership) error { return nil })
		},
		"shard": func(l *lane) error {
			if err := c.SetPool(ctx, l.name, client.PoolConfig{Count: 1, Settle: shortDelay}); err != nil {
				return err
			}
			work := func(context.Context, *client.Lock) error { return c.DeletePool(ctx, l.name) }
			return expectError(c.RunShards(ctx, l.name, work), client.ErrNoPool)
		},
		"pool-set": func(l *lane) error {
			return errors.Join(c.SetPool(ctx, l.name, client.PoolConfig{Count: 8}), c.DeletePool(ctx, l.name))
		},
	}
}

// handOver acquires a lock and hands it to its first waiter, or releases it if there is none.
func (c goClient) handOver(ctx context.Context, name string) error {
	lock, err := c.Lock(ctx, name)
	if err != nil {
		return err
	}
	info, err := c.Get(ctx, name)
	if len(info.Waiters) == 0 {
		return errors.Join(err, lock.Unlock(ctx))
	}
	return lock.HandOver(ctx, info.Waiters[0], time.Minute)
}

func (c goClient) leaseActions(ctx context.Context) actions {
	withLease := func(l *lane, use func(*client.Lease) error) error {
		return withState(l, func() (*client.Lease, error) { return c.AcquireLease(ctx, l.name, fixtureTTL) }, use)
	}
	return actions{
		"lease": func(l *lane) error {
			lease, err := c.AcquireLease(ctx, l.name, fixtureTTL)
			if err != nil {
				return err
			}
			return lease.Release(ctx)
		},
		"lease-delay": func(l *lane) error {
			lease, err := c.AcquireLease(ctx, l.newName(), fixtureTTL)
			if err != nil {
				return err
			}
			return lease.ReleaseAfter(ctx, shortDelay)
		},
		"lease-renew": func(l *lane) error {
			return withLease(l, func(lease *client.Lease) error { return lease.Renew(ctx, fixtureTTL) })
		},
		"lease-value": func(l *lane) error {
			return withLease(l, func(lease *client.Lease) error { return lease.SetValue(ctx, []byte(laneValue)) })
		},
		"lease-take": func(l *lane) error {
			return withLease(l, func(lease *client.Lease) (err error) {
				l.state, err = lease.TakeOver(ctx, fixtureTTL)
				return err
			})
		},
	}
}

// expectCount returns an error unless all yields at least want values.
func expectCount[T any](all iter.Seq2[T, error], want int) error {
	for _, err := range all {
		if err != nil {
			return err
		}
		want--
	}
	return expect(nil, want <= 0)
}

func (c goClient) readActions(ctx context.Context) actions {
	history := func(q client.HistoryQuery) func(*lane) error {
		return func(*lane) error {
			h, err := c.QueryHistory(ctx, q)
			return expect(err, len(h.Holds) > 0)
		}
	}
	return actions{
		"history":        history(client.HistoryQuery{Name: pastLock}),
		"history-prefix": history(client.HistoryQuery{Prefix: listedPrefix}),
		"list":           func(*lane) error { return expectCount(c.List(ctx, listedPrefix), c.Crowd) },
		"sessions":       func(*lane) error { return expectCount(c.Sessions(ctx), c.Crowd) },
		"get": func(*lane) error {
			info, err := c.Get(ctx, busyLock)
			return expect(err, info.Waiting == c.Crowd)
		},
		"explain": func(*lane) error {
			why, err := c.Explain(ctx, busyLock)
			return expect(err, why.Obstacle == client.ObstacleHeld)
		},
		"leader": func(*lane) error {
			leader, err := c.Leader(ctx, busyLock)
			return expect(err, leader.Token == c.Token)
		},
		"check-token": func(*lane) error {
			check, err := c.CheckToken(ctx, busyLock, c.Token)
			return expect(err, check.Validity == client.TokenValid)
		},
		"session": func(l *lane) error {
			return withState(l, func() (client.Leader, error) { return c.Leader(ctx, busyLock) },
				func(leader client.Leader) error {
					info, err := c.SessionInfo(ctx, leader.Session, client.WithLocks())
					return expect(err, info.Locks != nil)
				})
		},
		"top": func(*lane) error {
			top, err := c.Top(ctx, 20)
			return expect(err, len(top.Locks) > 0)
		},
		"status": func(*lane) error {
			status, err := c.Status(ctx, c.config.Endpoints[0])
			return expect(err, status.Locks > 0)
		},
		"pool-status": func(*lane) error {
			pool, err := c.Pool(ctx, itemPool)
			return expect(err, len(pool.Items) > c.Crowd)
		},
		"job-status": func(*lane) error {
			table, err := c.Jobs(ctx, jobsPrefix)
			return expect(err, len(table.Jobs) == c.Crowd)
		},
	}
}

func (c goClient) watchActions(ctx context.Context) actions {
	// eventStream returns the next event of a watch.
	type eventStream = func() (client.Event, error, bool)
	await := func(next eventStream, kind client.EventKind) error {
		for {
			if e, err, ok := next(); err != nil || !ok || e.Kind == kind {
				return expect(err, ok)
			}
		}
	}
	return actions{
		"observe": func(*lane) error {
			for leader, err := range c.Observe(ctx, busyLock) {
				return expect(err, leader.Token == c.Token)
			}
			return errWrongResult
		},
		"watch-open": func(*lane) error {
			next, stop := iter.Pull2(c.Watch(ctx, busyLock, client.Current()))
			defer stop()
			return await(next, client.EventCurrent)
		},
		"watch-event": func(l *lane) error {
			return withState(l, func() (eventStream, error) {
				next, _ := iter.Pull2(c.Watch(ctx, l.name, client.Current()))
				return next, await(next, client.EventCurrent)
			}, func(next eventStream) error {
				if err := c.pair(ctx, l.name); err != nil {
					return err
				}
				return await(next, client.EventEnded)
			})
		},
	}
}

func (c goClient) guardActions(ctx context.Context) actions {
	gate := &guard.Gate{Valid: c.ValidTokens}
	holders := &guard.Holders{Lock: semaphoreLock, Valid: c.ValidTokens}
	return actions{
		"guard-gate": func(*lane) error { return gate.Admit(ctx, busyLock, 0, c.Token) },
		"guard-holders": func(*lane) error {
			return c.WithLock(ctx, semaphoreLock, func(ctx context.Context, lock *client.Lock) error {
				return holders.Admit(ctx, lock.Token())
			}, client.Slots(semaphoreSlots))
		},
		"guard-file": func(l *lane) error {
			l.runs++
			file := filepath.Join(c.Dir, filepath.Base(l.name))
			return guard.WithFile(ctx, file, uint64(l.runs), func() error { return nil })
		},
	}
}
