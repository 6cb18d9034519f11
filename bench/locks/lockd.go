package main

import (
	"context"
	"errors"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
	"github.com/lockd/lockd/bench/internal/service"
	client "github.com/lockd/lockd/client/go"
)

// lockd runs lockd with default settings.
var lockd = system{
	name:        "lockd",
	description: "cmd/lockd and client/go, defaults",
	pkg:         service.LockdBinary.Package,
	module:      service.LockdBinary.Module,
	args:        lockdArgs,
	pprof:       func(n *rig.Node) string { return n.HTTP },
	isLeader:    lockdIsLeader,
	connect:     connectLockd(client.PreferLeader, false),
	connectHTTP: connectLockdHTTP,
}

// lockdOtherBuild runs the lockd-earlier binary from PATH, to compare the current build with
// another.
var lockdOtherBuild = func() system {
	s := lockd
	s.name, s.description = "earlier", "lockd-earlier with defaults and the current client"
	s.pkg = ""
	s.module = ""
	s.executable = "lockd-earlier"
	return s
}()

// lockdInBackground is lockd with clients that do not wait for their releases.
var lockdInBackground = func() system {
	s := lockd
	s.name, s.description = "background", "lockd with clients that release in the background"
	s.connect = connectLockd(client.PreferLeader, true)
	return s
}()

func lockdArgs(nodes []*rig.Node, i int) []string {
	return service.LockdArgs(nodes, i, "--pprof", "--log-level=error")
}

// lockdConfig returns a client configuration with the TLS settings and the credential of the
// environment.
func lockdConfig(endpoints []string, ttl time.Duration, prefer client.Preference) (client.Config, error) {
	config, err := client.ConfigFromEnv()
	config.Endpoints = endpoints
	config.TTL = ttl
	config.Prefer = prefer
	return config, err
}

func lockdIsLeader(ctx context.Context, n *rig.Node, size int) (bool, error) {
	config, err := lockdConfig([]string{n.Client}, 0, client.PreferLeader)
	if err != nil {
		return false, err
	}
	s, err := service.LockdStatus(ctx, config, size)
	return s.Leader == s.Node, err
}

type lockdSession struct {
	*service.LockdSession
	inBackground bool // releases do not block
}

func connectLockd(prefer client.Preference, inBackground bool) connectFunc {
	return func(ctx context.Context, endpoints []string, ttl time.Duration) (session, error) {
		config, err := lockdConfig(endpoints, ttl, prefer)
		if err != nil {
			return nil, err
		}
		s, err := service.ConnectLockd(ctx, config)
		if err != nil {
			return nil, err
		}
		return &lockdSession{s, inBackground}, nil
	}
}

func (s *lockdSession) lock(ctx context.Context, name string, value []byte) (func(context.Context) error, error) {
	options := []client.Option{s.InSession, client.Value(value)}
	if s.inBackground {
		options = append(options, client.BackgroundRelease())
	}
	l, err := s.Client.Lock(ctx, name, options...)
	if err != nil {
		return nil, err
	}
	return l.Unlock, nil
}

func (s *lockdSession) isFree(ctx context.Context, name string) (bool, error) {
	l, err := s.Client.TryLock(ctx, name, s.InSession)
	if errors.Is(err, client.ErrNotAcquired) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	return true, l.Unlock(ctx)
}
