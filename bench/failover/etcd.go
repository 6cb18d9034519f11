package main

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
	"go.uber.org/zap"
	"google.golang.org/grpc"

	"github.com/lockd/lockd/bench/internal/rig"
	"github.com/lockd/lockd/bench/internal/service"
)

// etcd runs the etcd server with default settings and locks through package concurrency. The client
// uses the same keepalive settings as etcdctl.
var etcd = system{
	name:        "etcd",
	description: "go.etcd.io/etcd/server/v3 and clientv3/concurrency; defaults, with etcdctl's keepalives (2 s, 6 s)",
	binary:      service.EtcdBinary,
	prepare:     func(string) error { return nil }, args: etcdArgs, status: etcdStatus, connect: connectEtcd,
}

func etcdArgs(c *cluster, i int) []string { return service.EtcdArgs(c.Nodes, i, "--log-level=warn") }

func etcdConfig(d dialFunc, endpoints ...string) clientv3.Config {
	return clientv3.Config{
		Endpoints:            endpoints,
		Logger:               zap.NewNop(),
		DialKeepAliveTime:    2 * time.Second,
		DialKeepAliveTimeout: 6 * time.Second,
		DialOptions:          []grpc.DialOption{grpc.WithContextDialer(d)},
	}
}

func etcdStatus(ctx context.Context, d dialFunc, n *rig.Node) (service.Status, error) {
	return service.EtcdStatus(ctx, etcdConfig(d, n.Client))
}

type etcdSession struct{ *service.EtcdSession }

func connectEtcd(ctx context.Context, d dialFunc, endpoints []string) (session, error) {
	s, err := service.ConnectEtcd(ctx, etcdConfig(d, endpoints...), sessionTTL)
	return &etcdSession{s}, err
}

func (s *etcdSession) lock(ctx context.Context, name string) (grant, error) {
	m := concurrency.NewMutex(s.Session, name)
	return s.toGrant(m, m.Lock(ctx))
}

func (s *etcdSession) tryLock(ctx context.Context, name string) (grant, error) {
	m := concurrency.NewMutex(s.Session, name)
	return s.toGrant(m, m.TryLock(ctx))
}

func (s *etcdSession) toGrant(m *concurrency.Mutex, err error) (grant, error) {
	if errors.Is(err, concurrency.ErrLocked) {
		return grant{}, errHeld
	}
	if err != nil {
		return grant{}, err
	}
	return grant{uint64(m.Header().Revision), m.Unlock}, nil
}

// heldLocks returns the names of the held mutexes. A mutex key has the form name/leaseID.
func (s *etcdSession) heldLocks(ctx context.Context, prefix string) (names []string, err error) {
	r, err := s.Client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil, err
	}
	for _, kv := range r.Kvs {
		key := string(kv.Key)
		name, _, ok := strings.CutLast(key, "/")
		if !ok {
			return nil, fmt.Errorf("key %q is not a mutex key", key)
		}
		names = append(names, name)
	}
	return names, nil
}
