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
)

// etcd runs the etcd server with default settings and locks through package concurrency.
var etcd = system{
	name:        "etcd",
	description: "go.etcd.io/etcd/server/v3 and clientv3/concurrency, defaults",
	pkg:         "go.etcd.io/etcd/server/v3",
	args:        etcdArgs,
	pprof:       func(n *node) string { return n.client },
	isLeader:    etcdIsLeader,
	connect:     connectEtcd,

	keepaliveInterval: etcdKeepaliveInterval,
}

// etcdKeepaliveInterval returns the interval at which an etcd client renews a lease. A renewal is
// due a third of the TTL after the previous response, and the client checks for it every 500 ms.
func etcdKeepaliveInterval(ttl time.Duration) time.Duration {
	const pollInterval = 500 * time.Millisecond
	return (ttl / 3).Truncate(pollInterval) + pollInterval
}

func etcdArgs(nodes []*node, i int) []string {
	// A million locks and their history exceed the default database quota of 2 GiB.
	const quota = 8 << 30
	var cluster []string
	for _, n := range nodes {
		cluster = append(cluster, n.name+"=http://"+n.peer)
	}
	n := nodes[i]
	return []string{
		"--name=" + n.name, "--data-dir=" + n.dir,
		"--listen-client-urls=http://" + n.client, "--advertise-client-urls=http://" + n.client,
		"--listen-peer-urls=http://" + n.peer, "--initial-advertise-peer-urls=http://" + n.peer,
		"--initial-cluster=" + strings.Join(cluster, ","), "--initial-cluster-token=bench",
		fmt.Sprint("--quota-backend-bytes=", quota), "--enable-pprof", "--log-level=error",
	}
}

// dialEtcd returns a client that connects lazily.
func dialEtcd(endpoints []string) (*clientv3.Client, error) {
	return clientv3.New(clientv3.Config{Endpoints: endpoints, Logger: zap.NewNop()})
}

func etcdIsLeader(ctx context.Context, n *node, _ int) (isLeader bool, err error) {
	c, err := dialEtcd([]string{n.client})
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	s, err := c.Status(ctx, n.client)
	if err != nil {
		return false, err
	}
	if s.Leader == 0 {
		return false, errors.New("node has no leader")
	}
	return s.Leader == s.Header.MemberId, nil
}

type etcdSession struct {
	client  *clientv3.Client
	session *concurrency.Session
}

func connectEtcd(ctx context.Context, endpoints []string, ttl time.Duration) (session, error) {
	c, err := dialEtcd(endpoints)
	if err != nil {
		return nil, err
	}
	lease, err := c.Grant(ctx, int64(ttl/time.Second))
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	s, err := concurrency.NewSession(c, concurrency.WithLease(lease.ID), concurrency.WithTTL(int(ttl/time.Second)))
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return &etcdSession{c, s}, nil
}

// lock stores a non-empty value with an additional write, because etcd mutexes have no value.
func (s *etcdSession) lock(ctx context.Context, name string, value []byte) (func(context.Context) error, error) {
	m := concurrency.NewMutex(s.session, name)
	if err := m.Lock(ctx); err != nil {
		return nil, err
	}
	if len(value) > 0 {
		if _, err := s.client.Put(ctx, m.Key(), string(value), clientv3.WithIgnoreLease()); err != nil {
			return nil, errors.Join(err, m.Unlock(ctx))
		}
	}
	return m.Unlock, nil
}

func (s *etcdSession) isFree(ctx context.Context, name string) (bool, error) {
	m := concurrency.NewMutex(s.session, name)
	err := m.TryLock(ctx)
	if errors.Is(err, concurrency.ErrLocked) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, m.Unlock(ctx)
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
