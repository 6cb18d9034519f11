package lockd

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/cluster/bootstrap"
)

var errJoining = errors.New("node has not joined a cluster yet")

// A joiner holds the state of a node's search for its cluster, and serves the requests to create
// one.
type joiner struct {
	config        *Config
	finder        *bootstrap.Finder      // set by open
	participant   *bootstrap.Participant // set at the start of join
	initRequests  bootstrap.InitRequests
	initRequested atomic.Bool
	lastErr       lastError     // why the node has not joined yet
	joined        chan struct{} // closed when the node has joined a cluster and started Raft
}

func newJoiner(c *Config) *joiner {
	return &joiner{config: c, initRequests: make(bootstrap.InitRequests), joined: make(chan struct{})}
}

func (j *joiner) hasJoined() bool { return isClosed(j.joined) }

// joinsWithin reports whether the node finds its cluster before the timeout.
func (j *joiner) joinsWithin(ctx context.Context, timeout time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	select {
	case <-j.joined:
		return true
	case <-ctx.Done():
		return false
	}
}

// Timing of the retries of an init request that competes with an automatic creation.
const (
	initRetryPeriod   = 20 * time.Second
	initRetryInterval = 500 * time.Millisecond
)

// initCluster serves an init request, and returns a description of the result.
func (j *joiner) initCluster(ctx context.Context) (string, error) {
	deadline := time.Now().Add(initRetryPeriod)
	for {
		err := j.requestCluster(ctx)
		switch {
		case err == nil:
			return "cluster created", nil
		case j.config.BootstrapRecord == nil || time.Now().After(deadline):
			return "", err
		}
		select {
		case <-j.joined:
			return "cluster already exists", nil
		case <-ctx.Done():
			return "", err
		case <-time.After(initRetryInterval):
		}
	}
}

func (j *joiner) requestCluster(ctx context.Context) error {
	if j.hasJoined() {
		return bootstrap.ErrHasCluster
	}
	j.initRequested.Store(true)
	return j.initRequests.Create(ctx, j.joined)
}

// initAdvice returns the error text for the clients of a node that waits for Init, or "" once Init
// has been called.
func (j *joiner) initAdvice() string {
	if j.initRequested.Load() {
		return ""
	}
	return "the node has no cluster, because its data directory is empty: mount its volume and restart it, " +
		`or run "lockd cluster init" on its host if this is a new installation`
}

// lastError stores the most recent error. It is safe for concurrent use.
type lastError struct {
	mu  sync.Mutex // guards err
	err error
}

func (e *lastError) set(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.err = err
}

func (e *lastError) get() error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.err
}
