package redis

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/gateway"
	"github.com/lockd/lockd/internal/gateway/redis/script"
)

// DefaultMaxConnections is the default for Options.MaxConnections.
const DefaultMaxConnections = gateway.DefaultMaxConnections

const (
	// maxRejections is the number of connections over the limit that can be waiting for their error
	// reply. Further connections are closed without a reply.
	maxRejections = 128

	// acceptRetryDelay is the pause after a failed Accept, such as for lack of file descriptors.
	acceptRetryDelay = 100 * time.Millisecond

	// warningInterval is the minimum time between warnings that clients can cause.
	warningInterval = 10 * time.Second
)

// Options configures a Server.
type Options struct {
	// Version is the lockd version that INFO reports.
	Version string

	// Logger receives warnings about connections. Nil discards them.
	Logger *slog.Logger

	// MaxConnections is the maximum number of open connections. Zero means DefaultMaxConnections.
	MaxConnections int
}

// A Server serves Redis clients. It is safe for concurrent use.
type Server struct {
	gateway  *gateway.Gateway
	options  Options
	commands map[string]*command // by lowercase name
	scripts  *script.Engine
	hostname string // empty if unknown
	started  time.Time
	pauses   pauseDetector

	connections atomic.Int64 // open connections, excluding rejected ones
	rejections  atomic.Int64 // rejected connections that are still open
	lastID      atomic.Int64

	nextWarning, nextRedlockWarning atomic.Int64 // time since started
}

// NewServer returns a Server that keeps its keys in g.
func NewServer(g *gateway.Gateway, options Options) *Server {
	options.Logger = cmp.Or(options.Logger, slog.New(slog.DiscardHandler))
	options.MaxConnections = cmp.Or(options.MaxConnections, DefaultMaxConnections)
	hostname, _ := os.Hostname() // without a name, local clients are shown by address
	s := &Server{
		gateway:  g,
		options:  options,
		commands: make(map[string]*command),
		scripts:  script.NewEngine(),
		hostname: hostname,
		started:  time.Now(),
		pauses:   pauseDetector{now: g.Now},
	}
	for _, cmd := range commandTable() {
		s.commands[cmd.name] = &cmd
	}
	return s
}

// Serve accepts connections until ctx is canceled or the listener is closed. It then completes the
// commands in flight and closes the listener and all connections. It returns nil if ctx was
// canceled.
func (s *Server) Serve(ctx context.Context, listener net.Listener) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	wg.Go(func() {
		s.pauses.run(ctx)
		_ = listener.Close()
	})
	for {
		nc, err := listener.Accept()
		switch {
		case err == nil:
			if serve := s.admit(ctx, nc); serve != nil {
				wg.Go(serve)
			}
		case ctx.Err() != nil:
			return nil
		case errors.Is(err, net.ErrClosed):
			return fmt.Errorf("accept Redis connections: %w", err)
		default:
			if s.shouldWarn() {
				s.options.Logger.Warn("cannot accept a Redis connection", "error", err)
			}
			time.Sleep(acceptRetryDelay)
		}
	}
}

// admit applies the connection limit. It returns the function that serves or rejects nc, or nil if
// it has closed nc.
func (s *Server) admit(ctx context.Context, nc net.Conn) func() {
	if tryIncrement(&s.connections, s.options.MaxConnections) {
		return func() {
			defer s.connections.Add(-1)
			defer s.gateway.TrackConnection(ctx, gateway.Redis)()
			newConn(s, nc).serve(ctx)
		}
	}
	if s.shouldWarn() {
		s.options.Logger.Warn("too many Redis connections", "maximum", s.options.MaxConnections)
	}
	if tryIncrement(&s.rejections, maxRejections) {
		return func() {
			defer s.rejections.Add(-1)
			newStream(nc, &s.pauses).reject("ERR max number of clients reached")
		}
	}
	_ = nc.Close()
	return nil
}

// tryIncrement increments n and returns true, unless n has reached limit.
func tryIncrement(n *atomic.Int64, limit int) bool {
	if n.Add(1) > int64(limit) {
		n.Add(-1)
		return false
	}
	return true
}

// shouldWarn returns true at most once per warningInterval, so that clients cannot flood the log.
func (s *Server) shouldWarn() bool { return s.isDue(&s.nextWarning, warningInterval) }

// isDue reports whether the time in due has passed, and if so, sets it to one interval from now.
func (s *Server) isDue(due *atomic.Int64, interval time.Duration) bool {
	now, next := time.Since(s.started), due.Load()
	return int64(now) >= next && due.CompareAndSwap(next, int64(now+interval))
}
