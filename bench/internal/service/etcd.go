package service

import (
	"context"
	"errors"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"

	"github.com/lockd/lockd/bench/internal/rig"
)

// EtcdBinary is the etcd server that go.mod requires.
var EtcdBinary = rig.Binary{Name: "etcd", Package: "go.etcd.io/etcd/server/v3"}

// EtcdArgs returns the command-line arguments for node i, followed by flags.
func EtcdArgs(nodes []*rig.Node, i int, flags ...string) []string {
	var members []string
	for _, n := range nodes {
		members = append(members, n.Name+"=http://"+n.Peer)
	}
	n := nodes[i]
	return append([]string{
		"--name=" + n.Name, "--data-dir=" + n.Dir,
		"--listen-client-urls=http://" + n.ListenClient(), "--advertise-client-urls=http://" + n.Client,
		"--listen-peer-urls=http://" + n.ListenPeer(), "--initial-advertise-peer-urls=http://" + n.Peer,
		"--initial-cluster=" + strings.Join(members, ","), "--initial-cluster-token=bench",
	}, flags...)
}

// EtcdStatus returns the status of the only endpoint in config. It returns an error until that node
// has a leader.
func EtcdStatus(ctx context.Context, config clientv3.Config) (_ Status, err error) {
	c, err := clientv3.New(config)
	if err != nil {
		return Status{}, err
	}
	defer func() { err = errors.Join(err, c.Close()) }()
	s, err := c.Status(ctx, config.Endpoints[0])
	if err != nil {
		return Status{}, err
	}
	if s.Leader == 0 {
		return Status{}, errNoLeader
	}
	return Status{
		Node: s.Header.MemberId, Leader: s.Leader, Term: s.RaftTerm, Commit: s.RaftIndex, Applied: s.RaftAppliedIndex,
	}, nil
}

// EtcdSession is an etcd client with one session.
type EtcdSession struct {
	Client  *clientv3.Client
	Session *concurrency.Session
}

// ConnectEtcd opens a session on a new connection.
func ConnectEtcd(ctx context.Context, config clientv3.Config, ttl time.Duration) (*EtcdSession, error) {
	c, err := clientv3.New(config)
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
	return &EtcdSession{c, s}, nil
}

// Alive reports whether the session is still active.
func (s *EtcdSession) Alive() bool {
	select {
	case <-s.Session.Done():
		return false
	default:
		return true
	}
}

// Close closes the session and its connection.
func (s *EtcdSession) Close(ctx context.Context) error {
	s.Session.Orphan()
	_, err := s.Client.Revoke(ctx, s.Session.Lease())
	return errors.Join(err, s.Client.Close())
}
