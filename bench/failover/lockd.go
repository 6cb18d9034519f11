package main

import (
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/lockd/lockd/bench/internal/rig"
	client "github.com/lockd/lockd/client/go"
)

// Every lockd node has its own host, so all nodes use the same ports.
const (
	lockdClientPort = 7400
	lockdRaftPort   = 7401
	lockdGossipPort = 7402
	lockdHTTPPort   = 7403

	gossipKeyFile = "gossip.key"
)

var lockdBinary = rig.Binary{
	Name:    "lockd",
	Package: "github.com/lockd/lockd/cmd/lockd",
	Module:  "github.com/lockd/lockd",
}

// lockd runs lockd with default settings and encrypted gossip.
var lockd = system{
	name: "lockd", description: "cmd/lockd with encrypted gossip, and client/go; defaults",
	binary: lockdBinary, prepare: makeGossipKey, args: lockdArgs, status: lockdStatus, connect: connectLockd,
}

// lockdWithoutHints detects a failed leader only through the election timeout.
var lockdWithoutHints = system{
	name: "lockd, no hints", description: "lockd with --no-failure-hints",
	binary: lockdBinary, prepare: makeGossipKey, status: lockdStatus, connect: connectLockd,
	args: func(c *cluster, i int) []string { return append(lockdArgs(c, i), "--no-failure-hints") },
}

func makeGossipKey(dir string) error {
	const size = 32
	key := make([]byte, size)
	_, _ = rand.Read(key) // never fails
	return os.WriteFile(filepath.Join(dir, gossipKeyFile), []byte(base64.StdEncoding.EncodeToString(key)), 0o600)
}

func lockdArgs(c *cluster, i int) []string {
	var cluster, seeds []string
	for _, n := range c.nodes {
		cluster = append(cluster, n.name+"="+n.hostPort(lockdRaftPort))
		seeds = append(seeds, n.hostPort(lockdGossipPort))
	}
	n := c.nodes[i]
	return []string{
		"serve",
		"--name=" + n.name,
		"--data-dir=" + n.dir,
		"--listen-client=" + n.hostPort(lockdClientPort),
		"--listen-raft=" + n.hostPort(lockdRaftPort),
		"--listen-http=" + n.hostPort(lockdHTTPPort),
		"--initial-cluster=" + strings.Join(cluster, ","),
		"--join=" + strings.Join(seeds, ","),
		"--listen-gossip=" + n.hostPort(lockdGossipPort),
		"--gossip-key-file=" + filepath.Join(c.dir, gossipKeyFile),
	}
}

func lockdStatus(ctx context.Context, d dialFunc, n *node) (v nodeStatus, err error) {
	c, err := client.New(client.Config{Endpoints: []string{n.hostPort(lockdClientPort)}, Dial: d})
	if err != nil {
		return v, err
	}
	defer func() { err = errors.Join(err, c.Close(ctx)) }()
	s, err := c.Status(ctx, n.hostPort(lockdClientPort))
	if err != nil {
		return v, err
	}
	// Clients need the leader's address, and nodes exchange addresses shortly after startup.
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return v, err
	}
	if len(nodes) < clusterSize || slices.ContainsFunc(nodes, func(n client.Node) bool { return n.Address == "" }) {
		return v, fmt.Errorf("some node addresses are not yet known: %v", nodes)
	}
	return nodeStatus{node: s.Node, leader: s.Leader, term: s.Term, commit: s.Commit, applied: s.Applied}, nil
}

type lockdSession struct {
	client    *client.Client
	inSession client.Option
	ctx       context.Context //nolint:containedctx // tracks the lifetime of the session
}

func connectLockd(ctx context.Context, d dialFunc, endpoints []string) (session, error) {
	c, err := client.New(client.Config{Endpoints: endpoints, Dial: d, TTL: sessionTTL})
	if err != nil {
		return nil, err
	}
	s, err := c.NewSession(ctx, client.SessionConfig{})
	if err != nil {
		return nil, errors.Join(err, c.Close(ctx))
	}
	return &lockdSession{c, client.InSession(s), s.Context()}, nil
}

func (s *lockdSession) lock(ctx context.Context, name string) (grant, error) {
	l, err := s.client.Lock(ctx, name, s.inSession)
	if err != nil {
		return grant{}, err
	}
	return grant{l.Token(), l.Unlock}, nil
}

func (s *lockdSession) tryLock(ctx context.Context, name string) (grant, error) {
	l, err := s.client.TryLock(ctx, name, s.inSession)
	if errors.Is(err, client.ErrNotAcquired) {
		return grant{}, errHeld
	}
	if err != nil {
		return grant{}, err
	}
	return grant{l.Token(), l.Unlock}, nil
}

func (s *lockdSession) heldLocks(ctx context.Context, prefix string) (names []string, err error) {
	for summary, err := range s.client.List(ctx, prefix) {
		if err != nil {
			return nil, err
		}
		names = append(names, summary.Name)
	}
	return names, nil
}

func (s *lockdSession) alive() bool { return s.ctx.Err() == nil }

func (s *lockdSession) close(ctx context.Context) error { return s.client.Close(ctx) }
