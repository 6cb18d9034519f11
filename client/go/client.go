package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/lockd/lockd/internal/platform/suspend"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/security/impersonate"
)

// A Client is a handle to a lockd cluster. It connects on demand and fails over between nodes
// automatically. It is safe for concurrent use by multiple goroutines, and should be reused rather
// than created for each lock.
type Client struct {
	// clock measures client time: the time since the Client was created, including any time during
	// which the host was suspended. Validity deadlines are stored in client time because Go's
	// monotonic clock may stop during a suspend.
	clock suspend.Clock

	cfg             Config
	log             *queuedLogger
	dir             *directory
	pool            connPool
	leases          leaseHandles
	unclaimedLeases unclaimedLeases
	releases        releaseQueue
	waiters         waiterPool
	telemetry       *telemetry
	host            string
	pid             uint64
	tasks           *taskGroup // all background goroutines
	onThrottle      atomic.Pointer[impersonate.ThrottleFunc]
	blocks          runningBlocks
	lifecycle       lifecycle
	hasInterrupted  atomic.Bool // closing the client has ended a hold that was in use

	mu             sync.Mutex // guards the fields below
	defaultSession *Session
	sessions       map[*Session]struct{}

	// cleanups contains one channel for each running release of an abandoned grant. The channel is
	// closed when the release finishes.
	cleanups map[chan struct{}]struct{}
}

// New returns a client with the given configuration. It does not connect to the cluster; the first
// request does. The caller must call [Client.Shutdown] or [Client.Close] when the client is no
// longer needed.
func New(cfg Config) (*Client, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	host, err := os.Hostname()
	if err != nil {
		host = "" // the host name is only informational
	}
	host = locktypes.FitText(host, maxHostLen)
	cfg.TTL = cmp.Or(cfg.TTL, DefaultTTL)
	cfg.RequestTimeout = cmp.Or(cfg.RequestTimeout, DefaultRequestTimeout)
	if cfg.Identity == "" {
		if cfg.Identity, err = resolveIdentity(host); err != nil {
			return nil, err
		}
	}
	if cfg.Program == "" {
		cfg.Program = executableName()
	}
	tasks := new(taskGroup)
	log := newQueuedLogger(cfg.Logger, tasks)
	instruments, err := newTelemetry(&cfg, log.newQueue(tasks, "spans and metrics", maxQueuedHoldRecords))
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	creds, err := newCredentialStore(&cfg)
	if err != nil {
		return nil, fmt.Errorf("client: %w", err)
	}
	loopbackOnly, err := isLoopbackOnly(&cfg, creds.current.Load())
	if err != nil {
		return nil, err
	}
	c := &Client{
		cfg:       cfg,
		clock:     suspend.NewClock(cfg.Suspended),
		log:       log,
		tasks:     tasks,
		telemetry: instruments,
		host:      host,
		pid:       uint64(os.Getpid()),
		lifecycle: newLifecycle(),
		sessions:  make(map[*Session]struct{}),
		cleanups:  make(map[chan struct{}]struct{}),
	}
	c.dir = newDirectory(&cfg, creds, tasks, log, c.spawn)
	c.dir.loopbackOnly = loopbackOnly
	c.pool.c = c
	return c, nil
}

// waitForTasks waits until the client's goroutines have exited, or until stopTimeout after the end
// of ctx.
func (c *Client) waitForTasks(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, maxExitWait-stopTimeout)
	defer cancel()
	if !c.tasks.wait(ctx, stopTimeout) {
		return &Error{Op: "close client", Known: true, Err: wrapBoth(context.Cause(ctx), errBlocked)}
	}
	return nil
}

var errBlocked = errors.New("a callback, logger, exporter, dial function or file read has not returned")

// waitForCleanups waits until the releases of abandoned leases have finished.
func (c *Client) waitForCleanups(ctx context.Context) error {
	c.mu.Lock()
	pending := slices.Collect(maps.Keys(c.cleanups))
	c.mu.Unlock()
	// Limit the wait, because a cleanup keeps retrying for the TTL of its lease, which
	// can be 30 days.
	ctx, cancel := context.WithTimeout(ctx, cleanupTimeout)
	defer cancel()
	for _, done := range pending {
		select {
		case <-done:
		case <-ctx.Done():
			return &Error{Op: opReleaseLeases, Err: context.Cause(ctx)}
		}
	}
	return nil
}

// spawn runs f in a new goroutine. Close cancels the context passed to f and waits for f to return.
// If the client has already stopped, spawn returns false without running f.
func (c *Client) spawn(f func(ctx context.Context)) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.hasReached(phaseClosed) {
		return false
	}
	c.tasks.start(func() { f(c.until(phaseClosed)) })
	return true
}

type cleanupKey struct{}

// asCleanup marks the requests made with ctx as part of a release, so they continue during Close.
func asCleanup(ctx context.Context) context.Context {
	return context.WithValue(ctx, cleanupKey{}, true)
}

// untilClose returns the context whose end fails a request that is made with ctx. It ends when Close
// is called, because a function that Close waits for may be blocked in the request. See asCleanup
// for the exception.
func (c *Client) untilClose(ctx context.Context) context.Context {
	if ctx.Value(cleanupKey{}) != nil {
		return c.until(phaseClosed)
	}
	return c.until(phaseStopping)
}

// cancelOnClose returns a copy of ctx that is also canceled when the result of untilClose ends.
func (c *Client) cancelOnClose(ctx context.Context) (context.Context, context.CancelFunc) {
	closed := c.untilClose(ctx)
	ctx, cancel := context.WithCancelCause(ctx)
	if closed.Err() != nil {
		cancel(ErrClosed) // AfterFunc would race with the request
	}
	stop := context.AfterFunc(closed, func() { cancel(ErrClosed) })
	return ctx, func() {
		stop()
		cancel(context.Canceled)
	}
}
