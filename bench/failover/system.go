package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/lockd/lockd/bench/internal/rig"
	"github.com/lockd/lockd/bench/internal/service"
)

// sessionTTL is the TTL of every session.
const sessionTTL = 15 * time.Second

// dialFunc opens a connection from the client host.
type dialFunc func(ctx context.Context, address string) (net.Conn, error)

// system is a lock service under test.
type system struct {
	name        string
	description string
	binary      rig.Binary
	// prepare writes any files that the nodes need to the cluster's directory. It is called once.
	prepare func(dir string) error
	// args returns the command-line arguments for node i.
	args func(c *cluster, i int) []string
	// status queries the Raft status of a node.
	status func(ctx context.Context, d dialFunc, n *rig.Node) (service.Status, error)
	// connect opens a session on a new connection.
	connect func(ctx context.Context, d dialFunc, endpoints []string) (session, error)
}

// errHeld is returned by tryLock if the lock is already held.
var errHeld = errors.New("lock is already held")

// session is a client session. Its methods may be called concurrently for different lock names.
type session interface {
	// lock acquires a lock, blocking until it is available.
	lock(ctx context.Context, name string) (grant, error)
	// tryLock acquires a lock without waiting. It returns errHeld if the lock is held.
	tryLock(ctx context.Context, name string) (grant, error)
	// heldLocks returns the names of the held locks that start with prefix.
	heldLocks(ctx context.Context, prefix string) ([]string, error)
	// Alive reports whether the session is still active.
	Alive() bool
	// Close closes the session and its connection.
	Close(ctx context.Context) error
}

// grant is an acquired lock.
type grant struct {
	token  uint64 // fencing token; increases with each grant of a lock
	unlock func(context.Context) error
}

// systems lists all systems. The failover time targets apply only to the first system.
var systems = []system{lockd, lockdWithoutHints, etcd}

// selectByName returns the elements of all that are named in a comma-separated list, or all
// elements if the list is empty.
func selectByName[T any](names string, all []T, name func(T) string) ([]T, error) {
	if names == "" {
		return all, nil
	}
	var selected []T
	for want := range strings.SplitSeq(names, ",") {
		i := slices.IndexFunc(all, func(v T) bool { return name(v) == want })
		if i < 0 {
			var available []string
			for _, v := range all {
				available = append(available, name(v))
			}
			return nil, fmt.Errorf("unknown name %q (available: %s)", want, strings.Join(available, ", "))
		}
		selected = append(selected, all[i])
	}
	return selected, nil
}
