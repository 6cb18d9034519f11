package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
)

// defaultClusterSize is the number of nodes in a cluster, unless the trial overrides it.
const defaultClusterSize = 3

// system is a lock service under test.
type system struct {
	name        string
	description string
	pkg         string // import path of the server's main package
	module      string // module to build in; empty means the current module
	executable  string // if set, an executable in PATH to use instead of building
	isBuiltin   bool   // this command contains the server
	onlyTrial   string // if set, the only trial that the system supports
	hasGateway  bool   // clients connect to a lockd gateway in front of the nodes

	// configure writes the files that node i needs before its first start. It may be nil.
	configure func(nodes []*rig.Node, i int) error
	// args returns the command-line arguments for node i.
	args func(nodes []*rig.Node, i int) []string
	// pprof returns a node's pprof address. It is nil if the system does not support pprof.
	pprof func(n *rig.Node) string
	// isLeader reports whether n is the leader of a cluster with size nodes. It returns an error if
	// the node is not ready.
	isLeader func(ctx context.Context, n *rig.Node, size int) (bool, error)
	// keepaliveInterval returns the time between a session's keepalives. If it is nil, the window
	// for idle sessions is used unchanged.
	keepaliveInterval func(ttl time.Duration) time.Duration
	connect           connectFunc
	// connectHTTP opens a session through the HTTP API, which shares its address with pprof. It is
	// nil if the system has no such API.
	connectHTTP connectFunc
}

// connectFunc opens a session on a new connection.
type connectFunc func(ctx context.Context, endpoints []string, ttl time.Duration) (session, error)

// idleWindow rounds window to a whole number of keepalive intervals. Sessions that open together
// send their keepalives in bursts, so the load in any other window would depend on their phase. A
// window that would be rounded to zero is returned unchanged.
func (s system) idleWindow(window, ttl time.Duration) time.Duration {
	if s.keepaliveInterval == nil {
		return window
	}
	return cmp.Or(window.Round(s.keepaliveInterval(ttl)), window)
}

// session is a client session. Its methods may be called concurrently for different lock names.
type session interface {
	// lock blocks until it acquires the lock with the given value, and returns a function that
	// releases it.
	lock(ctx context.Context, name string, value []byte) (unlock func(context.Context) error, err error)
	// isFree reports whether a lock is free by trying to acquire and release it.
	isFree(ctx context.Context, name string) (bool, error)
	// Alive reports whether the session is still active.
	Alive() bool
	// Close closes the session and its connection.
	Close(ctx context.Context) error
}

// systems lists the systems that are compared by default. The first is the baseline for ratios.
var systems = []system{lockd, etcd}

// optionalSystems are measured only if they are selected by name.
var optionalSystems = []system{
	machineLimit, redlock, lockdViaGateway, lockdOtherBuild, lockdViaLearners, lockdWithoutHistory,
	lockdInBackground, zookeeper, tunedZooKeeper,
}

// parseSystems returns the systems in a comma-separated list of names, or the default systems if
// the list is empty.
func parseSystems(names string) ([]system, error) {
	if names == "" {
		return systems, nil
	}
	var selected []system
	for name := range strings.SplitSeq(names, ",") {
		s, err := systemByName(name)
		if err != nil {
			return nil, err
		}
		selected = append(selected, s)
	}
	return selected, nil
}

func systemByName(name string) (system, error) {
	var available []string
	for _, s := range slices.Concat(systems, optionalSystems) {
		if s.name == name {
			return s, nil
		}
		available = append(available, s.name)
	}
	return system{}, fmt.Errorf("unknown system %q (available: %s)", name, strings.Join(available, ", "))
}
