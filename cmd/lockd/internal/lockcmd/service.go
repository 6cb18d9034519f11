package lockcmd

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/cmd/lockd/internal/service"
	"github.com/lockd/lockd/cmd/lockd/internal/supervise"
	"github.com/lockd/lockd/internal/platform/sleep"
)

// statusInterval is how often a candidate checks its session, or tries again to open one.
const statusInterval = 500 * time.Millisecond

const waitingForCluster = "waiting for the cluster"

// A serviceStatus reports the role of a candidate or member with --service to systemd and to the
// log. The methods set, standBy, poll and lead do nothing on a nil serviceStatus.
type serviceStatus struct {
	c        *command.Context
	election string
	current  string
}

// startService reports readiness, so that "systemctl start" waits neither for the cluster nor for
// leadership. SIGHUP must already be caught, because systemd may reload a ready service.
func startService(c *command.Context, election string) *serviceStatus {
	s := &serviceStatus{c: c, election: election}
	s.notify("READY=1\nSTATUS=" + waitingForCluster)
	return s
}

func (s *serviceStatus) notify(state string) {
	if err := service.Notify(state); err != nil {
		s.c.Warnf("notify systemd: %v", err)
	}
}

// set reports a status if it has changed.
func (s *serviceStatus) set(status string) {
	if s == nil {
		return
	}
	status = output.Sanitize(strings.ReplaceAll(status, "\n", "; "))
	if status != s.current {
		s.current = status
		s.notify("STATUS=" + status)
		s.c.Infof("%s", status)
	}
}

// standBy reports whether a queued candidate is in contact with the cluster, until stop is called.
func (s *serviceStatus) standBy(ctx context.Context, session *client.Session) (stop func()) {
	return s.poll(ctx, session, func() string { return fmt.Sprintf("standing by in election %q", s.election) })
}

// poll reports the result of status, or that session has no contact with the cluster, until stop is
// called.
func (s *serviceStatus) poll(ctx context.Context, session *client.Session, status func() string) (stop func()) {
	if s == nil {
		return func() {}
	}
	pollCtx, cancel := context.WithCancel(ctx)
	var poller sync.WaitGroup
	poller.Go(func() {
		for isPolling := true; isPolling; isPolling = sleep.For(pollCtx, statusInterval) {
			if time.Now().Before(session.ValidUntil()) {
				s.set(status())
			} else {
				s.set(waitingForCluster)
			}
		}
	})
	return func() {
		cancel()
		poller.Wait()
	}
}

func (s *serviceStatus) lead(l *client.Lock) {
	if s != nil {
		s.set(fmt.Sprintf("leading election %q with token %d", s.election, l.Token()))
	}
}

// awaitSession is like openSession, but tries again for as long as the cluster is unavailable.
func (c *runner) awaitSession(
	ctx context.Context,
	sigs *supervise.Signals,
	cl *client.Client,
) (*client.Session, error) {
	for {
		s, err := openSession(ctx, sigs, cl, c.Timeout())
		if code, _ := exit.Status(err); code != exit.Unavailable || ctx.Err() != nil {
			return s, err
		}
		waitCtx, stopWaiting := sigs.Context(ctx)
		cause := c.DiagnoseError(waitCtx, err)
		if waitCtx.Err() == nil {
			c.service.set(fmt.Sprintf("%s: %v", waitingForCluster, cause))
		}
		sleep.For(waitCtx, statusInterval)
		stopWaiting()
		if sigErr := supervise.SignalCause(waitCtx); sigErr != nil {
			return nil, sigErr
		}
	}
}
