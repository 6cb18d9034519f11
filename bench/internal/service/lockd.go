package service

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/lockd/lockd/bench/internal/rig"
	client "github.com/lockd/lockd/client/go"
)

// Status is the Raft status that a node reports.
type Status struct {
	Node, Leader    uint64 // node IDs
	Term            uint64
	Commit, Applied uint64
}

var errNoLeader = errors.New("node has no leader")

// LockdBinary is the lockd server of the working tree.
var LockdBinary = rig.Binary{
	Name:    "lockd",
	Package: "github.com/lockd/lockd/cmd/lockd",
	Module:  "github.com/lockd/lockd",
}

// LockdArgs returns the command-line arguments for node i, followed by flags.
func LockdArgs(nodes []*rig.Node, i int, flags ...string) []string {
	var members []string
	for _, n := range nodes {
		members = append(members, n.Name+"="+n.Peer)
	}
	n := nodes[i]
	return append([]string{
		"serve", "--name=" + n.Name, "--data-dir=" + n.Dir,
		"--listen-client=" + n.ListenClient(), "--listen-raft=" + n.ListenPeer(), "--listen-http=" + n.HTTP,
		"--advertise-client=" + n.Client, "--initial-cluster=" + strings.Join(members, ","),
	}, flags...)
}

// LockdStatus returns the status of the only endpoint in config. It returns an error until that
// node has a leader and the addresses of all size nodes.
func LockdStatus(ctx context.Context, config client.Config, size int) (_ Status, err error) {
	c, err := client.New(config)
	if err != nil {
		return Status{}, err
	}
	defer func() { err = errors.Join(err, c.Close(ctx)) }()
	s, err := c.Status(ctx, config.Endpoints[0])
	if err != nil {
		return Status{}, err
	}
	if s.Leader == 0 {
		return Status{}, errNoLeader
	}
	// Clients need the leader's address, and nodes exchange addresses shortly after startup.
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return Status{}, err
	}
	if len(nodes) < size || slices.ContainsFunc(nodes, func(n client.Node) bool { return n.Address == "" }) {
		return Status{}, fmt.Errorf("some node addresses are not yet known: %v", nodes)
	}
	return Status{Node: s.Node, Leader: s.Leader, Term: s.Term, Commit: s.Commit, Applied: s.Applied}, nil
}

// LockdSession is a lockd client with one session.
type LockdSession struct {
	Client    *client.Client
	InSession client.Option
	ctx       context.Context //nolint:containedctx // tracks the lifetime of the session
}

// ConnectLockd opens a session on a new connection.
func ConnectLockd(ctx context.Context, config client.Config) (*LockdSession, error) {
	c, err := client.New(config)
	if err != nil {
		return nil, err
	}
	s, err := c.NewSession(ctx, client.SessionConfig{})
	if err != nil {
		return nil, errors.Join(err, c.Close(ctx))
	}
	return &LockdSession{c, client.InSession(s), s.Context()}, nil
}

// Alive reports whether the session is still active.
func (s *LockdSession) Alive() bool { return s.ctx.Err() == nil }

// Close closes the session and its connection.
func (s *LockdSession) Close(ctx context.Context) error { return s.Client.Close(ctx) }
