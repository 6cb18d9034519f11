package lockcmd

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/service"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/frontend/admin"
)

// Settings of the listener of --listen.
const (
	defaultRolePort     = "7405"
	maxRoleConnections  = 256
	maxRoleHeaderBytes  = 16 << 10
	roleResponseTimeout = 10 * time.Second // for reading a request, and for writing its response
)

// A role is the state of a candidate that --listen reports. It is safe for concurrent use.
type role struct {
	session    atomic.Pointer[client.Session] // nil until the session is open
	leadership atomic.Pointer[leadership]     // nil on a standby
}

// A leadership is one hold of an election's lock.
type leadership struct {
	hold supervise.Hold
	// margin is how long before the validity deadline the check fails. A load balancer has that
	// time to notice the failure before a successor can start.
	margin time.Duration
	// isActive reports whether the command runs and is not being stopped. It is nil without a
	// command.
	isActive func() bool
}

// lead reports l until end is called, which must precede the release of the hold.
func (r *role) lead(l leadership) (end func()) {
	r.leadership.Store(&l)
	return func() { r.leadership.Store(nil) }
}

// isLeader reads the clock on every call. After a pause of the process, a request can be served
// before any timer has reported the loss.
func (r *role) isLeader() bool {
	l := r.leadership.Load()
	if l == nil || (l.isActive != nil && !l.isActive()) {
		return false
	}
	return time.Until(l.hold.ValidUntil()) > l.margin && l.hold.Err() == nil
}

// isReady reports whether the candidate is in contact with the cluster.
func (r *role) isReady() bool {
	s := r.session.Load()
	return s != nil && time.Now().Before(s.ValidUntil())
}

// handler accepts every method, because load balancers send GET, HEAD or OPTIONS.
func (r *role) handler() http.Handler {
	mux := http.NewServeMux()
	for name, passes := range map[string]func() bool{"leader": r.isLeader, "ready": r.isReady} {
		mux.HandleFunc("/"+name, func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Cache-Control", "no-store")
			if !passes() {
				http.Error(w, "not "+name, http.StatusServiceUnavailable)
				return
			}
			fmt.Fprintln(w, name)
		})
	}
	return mux
}

// serveRole serves c.role at the address of --listen, if there is one, until stop is called.
func (c *runner) serveRole(ctx context.Context) (stop func(), err error) {
	text := c.Flags.String("listen")
	address, isTLS, err := cmdline.ParseListenAddress(text, defaultRolePort)
	switch {
	case err != nil:
		return nil, c.UsageErrorf("--listen: %v", err)
	case isTLS:
		return nil, c.UsageErrorf("--listen: invalid address %q (the checks use plain HTTP; use host:port)", text)
	case address == "":
		return func() {}, nil
	}
	l, err := new(net.ListenConfig).Listen(ctx, "tcp", address)
	if err != nil {
		return nil, service.WithListenHint(fmt.Errorf("--listen: %w", err))
	}
	c.Infof("serving /leader and /ready on http://%s", l.Addr())
	server := &http.Server{
		Handler:     c.role.handler(),
		ReadTimeout: roleResponseTimeout, WriteTimeout: roleResponseTimeout, MaxHeaderBytes: maxRoleHeaderBytes,
	}
	server.SetKeepAlivesEnabled(false) // idle connections would count toward the limit
	var wg sync.WaitGroup
	wg.Go(func() {
		if err := server.Serve(admin.NewLimitListener(l, maxRoleConnections)); !errors.Is(err, http.ErrServerClosed) {
			c.Alertf("serve --listen: %v", err)
		}
	})
	return func() {
		_ = server.Close() // lockd is exiting
		wg.Wait()
	}, nil
}
