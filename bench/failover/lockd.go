package main

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"os"
	"path/filepath"
	"strings"

	"github.com/lockd/lockd/bench/internal/rig"
	"github.com/lockd/lockd/bench/internal/service"
	client "github.com/lockd/lockd/client/go"
)

const gossipKeyFile = "gossip.key"

// lockd runs lockd with default settings and encrypted gossip.
var lockd = system{
	name: "lockd", description: "cmd/lockd with encrypted gossip, and client/go; defaults",
	binary: service.LockdBinary, prepare: makeGossipKey, args: lockdArgs, status: lockdStatus, connect: connectLockd,
}

// lockdWithoutHints detects a failed leader only through the election timeout.
var lockdWithoutHints = system{
	name: "lockd, no hints", description: "lockd with --no-failure-hints",
	binary: service.LockdBinary, prepare: makeGossipKey, status: lockdStatus, connect: connectLockd,
	args: func(c *cluster, i int) []string { return append(lockdArgs(c, i), "--no-failure-hints") },
}

func makeGossipKey(dir string) error {
	const size = 32
	key := make([]byte, size)
	_, _ = rand.Read(key) // never fails
	return os.WriteFile(filepath.Join(dir, gossipKeyFile), []byte(base64.StdEncoding.EncodeToString(key)), 0o600)
}

func lockdArgs(c *cluster, i int) []string {
	var seeds []string
	for _, n := range c.Nodes {
		seeds = append(seeds, c.address(n, gossipPort))
	}
	return service.LockdArgs(c.Nodes, i, "--join="+strings.Join(seeds, ","), "--listen-gossip="+seeds[i],
		"--gossip-key-file="+filepath.Join(c.Dir, gossipKeyFile),
		"--insecure") // the network is private, and etcd runs without TLS too
}

func lockdStatus(ctx context.Context, d dialFunc, n *rig.Node) (service.Status, error) {
	return service.LockdStatus(ctx, client.Config{Endpoints: []string{n.Client}, Dial: d}, clusterSize)
}

type lockdSession struct{ *service.LockdSession }

func connectLockd(ctx context.Context, d dialFunc, endpoints []string) (session, error) {
	s, err := service.ConnectLockd(ctx, client.Config{Endpoints: endpoints, Dial: d, TTL: sessionTTL})
	return &lockdSession{s}, err
}

func (s *lockdSession) lock(ctx context.Context, name string) (grant, error) {
	l, err := s.Client.Lock(ctx, name, s.InSession)
	if err != nil {
		return grant{}, err
	}
	return grant{l.Token(), l.Unlock}, nil
}

func (s *lockdSession) tryLock(ctx context.Context, name string) (grant, error) {
	l, err := s.Client.TryLock(ctx, name, s.InSession)
	if errors.Is(err, client.ErrNotAcquired) {
		return grant{}, errHeld
	}
	if err != nil {
		return grant{}, err
	}
	return grant{l.Token(), l.Unlock}, nil
}

func (s *lockdSession) heldLocks(ctx context.Context, prefix string) (names []string, err error) {
	for summary, err := range s.Client.List(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		names = append(names, summary.Name)
	}
	return names, nil
}
