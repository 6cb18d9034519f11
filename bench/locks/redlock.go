package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/go-redsync/redsync/v4"
	redsyncredis "github.com/go-redsync/redsync/v4/redis"
	"github.com/go-redsync/redsync/v4/redis/goredis/v9"
	"github.com/redis/go-redis/v9"

	"github.com/lockd/lockd/bench/internal/rig"
)

// redlock is a common alternative to consensus. A client locks a majority of independent Redis
// servers, which are configured here to fsync every write. Redlock has no sessions or leader, so
// the benchmark treats the first server as the leader.
var redlock = system{
	name:        "redlock",
	description: "redis-server, appendfsync always, and go-redsync/redsync/v4 over go-redis/v9, larger pool",
	executable:  "redis-server",
	args:        redisArgs,
	isLeader:    redisIsLeader,
	connect:     connectRedlock,
}

func redisArgs(nodes []*rig.Node, i int) []string {
	n := nodes[i]
	host, port, err := net.SplitHostPort(n.ListenClient())
	if err != nil {
		panic(err) // the benchmark generated this address
	}
	return []string{
		"--bind", host, "--port", port, "--dir", n.Dir, "--save", "",
		"--appendonly", "yes", "--appendfsync", "always", "--loglevel", "warning",
	}
}

func redisIsLeader(ctx context.Context, n *rig.Node, _ int) (isLeader bool, err error) {
	c := redis.NewClient(&redis.Options{Addr: n.Client})
	defer func() { err = errors.Join(err, c.Close()) }()
	return n.Name == rig.NodeName(0), c.Ping(ctx).Err()
}

type redlockSession struct {
	servers []*redis.Client
	locks   *redsync.Redsync
	expiry  redsync.Option
}

func connectRedlock(ctx context.Context, endpoints []string, ttl time.Duration) (session, error) {
	s := &redlockSession{expiry: redsync.WithExpiry(ttl)}
	var pools []redsyncredis.Pool
	for _, e := range endpoints {
		// The default pool of 10 connections per CPU would limit a shared client. Connections are
		// opened on demand, so a sequential client still uses only one per server.
		c := redis.NewClient(&redis.Options{Addr: e, PoolSize: sharedGoroutines})
		s.servers = append(s.servers, c)
		pools = append(pools, goredis.NewPool(c))
		if err := c.Ping(ctx).Err(); err != nil {
			return nil, errors.Join(fmt.Errorf("%s: %w", e, err), s.Close(ctx))
		}
	}
	s.locks = redsync.New(pools...)
	return s, nil
}

// lock ignores the value, because Redlock uses a lock's value to identify its owner.
func (s *redlockSession) lock(ctx context.Context, name string, _ []byte) (func(context.Context) error, error) {
	m := s.locks.NewMutex(name, s.expiry)
	if err := m.LockContext(ctx); err != nil {
		return nil, err
	}
	return unlockFunc(m), nil
}

func (s *redlockSession) isFree(ctx context.Context, name string) (bool, error) {
	m := s.locks.NewMutex(name, s.expiry)
	err := m.TryLockContext(ctx)
	if taken := new(redsync.ErrTaken); errors.As(err, &taken) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, unlockFunc(m)(ctx)
}

func unlockFunc(m *redsync.Mutex) func(context.Context) error {
	return func(ctx context.Context) error {
		ok, err := m.UnlockContext(ctx)
		if err == nil && !ok {
			err = errors.New("redlock: lock is no longer held")
		}
		return err
	}
}

// Alive always returns true, because Redlock has no sessions.
func (s *redlockSession) Alive() bool { return true }

func (s *redlockSession) Close(context.Context) error {
	var errs []error
	for _, c := range s.servers {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}
