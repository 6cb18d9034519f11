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
)

const (
	etcdClientPort = 2379
	etcdPeerPort   = 2380
)

// etcd runs the etcd server with default settings and locks through package concurrency. The client
// uses the same keepalive settings as etcdctl.
var etcd = system{
	name:        "etcd",
	description: "go.etcd.io/etcd/server/v3 and clientv3/concurrency; defaults, with etcdctl's keepalives (2 s, 6 s)",
	binary:      rig.Binary{Name: "etcd", Package: "go.etcd.io/etcd/server/v3"},
	prepare:     func(string) error { return nil }, args: etcdArgs, status: etcdStatus, connect: connectEtcd,
}

func etcdArgs(c *cluster, i int) []string {
	var cluster []string
	for _, n := range c.nodes {
		cluster = append(cluster, n.name+"=http://"+n.hostPort(etcdPeerPort))
	}
	n := c.nodes[i]
	return []string{
		"--name=" + n.name,
		"--data-dir=" + n.dir,
		"--listen-client-urls=http://" + n.hostPort(etcdClientPort),
		"--advertise-client-urls=http://" + n.hostPort(etcdClientPort),
		"--listen-peer-urls=http://" + n.hostPort(etcdPeerPort),
		"--initial-advertise-peer-urls=http://" + n.hostPort(etcdPeerPort),
		"--initial-cluster=" + strings.Join(cluster, ","),
		"--initial-cluster-token=failover",
		"--log-level=warn",
	}
}

// dialEtcd returns a client that connects lazily.
func dialEtcd(d dialFunc, endpoints []string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{
		Endpoints:            endpoints,
		Logger:               zap.NewNop(),
		DialKeepAliveTime:    2 * time.Second,
		DialKeepAliveTimeout: 6 * time.Second,
		DialOptions:          []grpc.DialOption{grpc.WithContextDialer(d)},
	})
}

func etcdStatus(ctx context.Context, d dialFunc, n *node) (v nodeStatus, err error) {
	c, err := dialEtcd(d, []string{n.hostPort(etcdClientPort)})
	if err != nil {
		return v, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	s, err := c.Status(ctx, n.hostPort(etcdClientPort))
	if err != nil {
		return v, err
	}
	return nodeStatus{
		node:    s.Header.MemberId,
		leader:  s.Leader,
		term:    s.RaftTerm,
		commit:  s.RaftIndex,
		applied: s.RaftAppliedIndex,
	}, nil
}

type etcdSession struct {
	client  *clientv3.Client
	session *concurrency.Session
}

func connectEtcd(ctx context.Context, d dialFunc, endpoints []string) (session, error) {
	c, err := dialEtcd(d, endpoints)
	if err != nil {
		return nil, err
	}
	lease, err := c.Grant(ctx, int64(sessionTTL/time.Second))
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	ttlOption := concurrency.WithTTL(int(sessionTTL / time.Second))
	s, err := concurrency.NewSession(c, concurrency.WithLease(lease.ID), ttlOption)
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return &etcdSession{c, s}, nil
}

func (s *etcdSession) lock(ctx context.Context, name string) (grant, error) {
	m := concurrency.NewMutex(s.session, name)
	return s.toGrant(m, m.Lock(ctx))
}

func (s *etcdSession) tryLock(ctx context.Context, name string) (grant, error) {
	m := concurrency.NewMutex(s.session, name)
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
	r, err := s.client.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
	if err != nil {
		return nil, err
	}
	for _, kv := range r.Kvs {
		key := string(kv.Key)
		end := strings.LastIndexByte(key, '/')
		if end < 0 {
			return nil, fmt.Errorf("key %q is not a mutex key", key)
		}
		names = append(names, key[:end])
	}
	return names, nil
}

func (s *etcdSession) alive() bool {
	select {
	case <-s.session.Done():
		return false
	default:
		return true
	}
}

func (s *etcdSession) close(ctx context.Context) error {
	s.session.Orphan()
	_, err := s.client.Revoke(ctx, s.session.Lease())
	return errors.Join(err, s.client.Close())
}
