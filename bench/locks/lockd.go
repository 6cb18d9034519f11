package main

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
)

// lockd runs lockd with default settings.
var lockd = system{
	name:        "lockd",
	description: "cmd/lockd and client/go, defaults",
	pkg:         "github.com/lockd/lockd/cmd/lockd",
	module:      "github.com/lockd/lockd",
	args:        lockdArgs,
	pprof:       func(n *node) string { return n.http },
	isLeader:    lockdIsLeader,
	connect:     connectLockd(client.PreferLeader),
}

// lockdOtherBuild runs the lockd-earlier binary from PATH, to compare the current build with
// another.
var lockdOtherBuild = func() system {
	s := lockd
	s.name, s.description = "earlier", "lockd-earlier with defaults and the current client"
	s.pkg, s.module, s.executable = "", "", "lockd-earlier"
	return s
}()

func lockdArgs(nodes []*node, i int) []string {
	var cluster []string
	for _, n := range nodes {
		cluster = append(cluster, n.name+"="+n.peer)
	}
	n := nodes[i]
	return []string{
		"serve", "--name=" + n.name, "--data-dir=" + n.dir,
		"--listen-client=" + n.client, "--listen-raft=" + n.peer, "--listen-http=" + n.http,
		"--initial-cluster=" + strings.Join(cluster, ","), "--pprof", "--log-level=error",
	}
}

// newClient returns a lockd client. Like the lockd command, it reads CA certificates from the file
// in LOCKD_CACERT and a credential from the file in LOCKD_CREDENTIAL_FILE.
func newClient(endpoints []string, ttl time.Duration, prefer client.Preference) (*client.Client, error) {
	config := client.Config{Endpoints: endpoints, TTL: ttl, Prefer: prefer}
	if file := os.Getenv("LOCKD_CACERT"); file != "" {
		caPEM, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		config.TLS = &tls.Config{MinVersion: tls.VersionTLS13, RootCAs: x509.NewCertPool()}
		if !config.TLS.RootCAs.AppendCertsFromPEM(caPEM) {
			return nil, fmt.Errorf("no certificates found in %s", file)
		}
	}
	if file := os.Getenv("LOCKD_CREDENTIAL_FILE"); file != "" {
		credential, err := os.ReadFile(file)
		if err != nil {
			return nil, err
		}
		config.Credential = bytes.TrimSpace(credential)
	}
	return client.New(config)
}

func lockdIsLeader(ctx context.Context, n *node, size int) (isLeader bool, err error) {
	c, err := newClient([]string{n.client}, 0, client.PreferLeader)
	if err != nil {
		return false, err
	}
	defer func() { err = errors.Join(err, c.Close(ctx)) }()
	s, err := c.Status(ctx, n.client)
	if err != nil {
		return false, err
	}
	if s.Leader == 0 {
		return false, errors.New("node has no leader")
	}
	// Clients need the leader's address, and nodes exchange addresses shortly after startup.
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return false, err
	}
	if len(nodes) < size || slices.ContainsFunc(nodes, func(n client.Node) bool { return n.Address == "" }) {
		return false, fmt.Errorf("some node addresses are not yet known: %v", nodes)
	}
	return s.Leader == s.Node, nil
}

type lockdSession struct {
	client    *client.Client
	inSession client.Option
	ctx       context.Context //nolint:containedctx // tracks the lifetime of the session
}

func connectLockd(prefer client.Preference) func(context.Context, []string, time.Duration) (session, error) {
	return func(ctx context.Context, endpoints []string, ttl time.Duration) (session, error) {
		c, err := newClient(endpoints, ttl, prefer)
		if err != nil {
			return nil, err
		}
		s, err := c.NewSession(ctx, client.SessionConfig{})
		if err != nil {
			return nil, errors.Join(err, c.Close(ctx))
		}
		return &lockdSession{c, client.InSession(s), s.Context()}, nil
	}
}

func (s *lockdSession) lock(ctx context.Context, name string, value []byte) (func(context.Context) error, error) {
	l, err := s.client.Lock(ctx, name, s.inSession, client.Value(value))
	if err != nil {
		return nil, err
	}
	return l.Unlock, nil
}

func (s *lockdSession) isFree(ctx context.Context, name string) (bool, error) {
	l, err := s.client.TryLock(ctx, name, s.inSession)
	if errors.Is(err, client.ErrNotAcquired) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, l.Unlock(ctx)
}

func (s *lockdSession) alive() bool { return s.ctx.Err() == nil }

func (s *lockdSession) close(ctx context.Context) error { return s.client.Close(ctx) }
