package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"

	"github.com/lockd/lockd/bench/internal/rig"
	"github.com/lockd/lockd/bench/internal/service"
)

// etcd runs the etcd server with default settings and locks through package concurrency.
var etcd = system{
	name:        "etcd",
	description: "go.etcd.io/etcd/server/v3 and clientv3/concurrency, defaults",
	pkg:         service.EtcdBinary.Package,
	args:        etcdArgs,
	pprof:       func(n *rig.Node) string { return n.Client },
	isLeader:    etcdIsLeader,
	connect:     connectEtcd,
	connectHTTP: connectEtcdJSON,

	keepaliveInterval: etcdKeepaliveInterval,
}

// etcdKeepaliveInterval returns the interval at which an etcd client renews a lease. A renewal is
// due a third of the TTL after the previous response, and the client checks for it every 500 ms.
func etcdKeepaliveInterval(ttl time.Duration) time.Duration {
	const pollInterval = 500 * time.Millisecond
	return (ttl / 3).Truncate(pollInterval) + pollInterval
}

func etcdArgs(nodes []*rig.Node, i int) []string {
	// A million locks and their history exceed the default database quota of 2 GiB.
	const quota = 8 << 30
	return service.EtcdArgs(nodes, i,
		fmt.Sprint("--quota-backend-bytes=", quota), "--enable-pprof", "--log-level=error")
}

func etcdConfig(endpoints ...string) clientv3.Config {
	return clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()}
}

func etcdIsLeader(ctx context.Context, n *rig.Node, _ int) (bool, error) {
	s, err := service.EtcdStatus(ctx, etcdConfig(n.Client))
	return s.Leader == s.Node, err
}

type etcdSession struct{ *service.EtcdSession }

func connectEtcd(ctx context.Context, endpoints []string, ttl time.Duration) (session, error) {
	s, err := service.ConnectEtcd(ctx, etcdConfig(endpoints...), ttl)
	if err != nil {
		return nil, err
	}
	return &etcdSession{s}, nil
}

// lock stores a non-empty value with an additional write, because etcd mutexes have no value.
func (s *etcdSession) lock(ctx context.Context, name string, value []byte) (func(context.Context) error, error) {
	m := concurrency.NewMutex(s.Session, name)
	if err := m.Lock(ctx); err != nil {
		return nil, err
	}
	if len(value) > 0 {
		if _, err := s.Client.Put(ctx, m.Key(), string(value), clientv3.WithIgnoreLease()); err != nil {
			return nil, errors.Join(err, m.Unlock(ctx))
		}
	}
	return m.Unlock, nil
}

func (s *etcdSession) isFree(ctx context.Context, name string) (bool, error) {
	m := concurrency.NewMutex(s.Session, name)
	err := m.TryLock(ctx)
	if errors.Is(err, concurrency.ErrLocked) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, m.Unlock(ctx)
}
