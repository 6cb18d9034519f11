package httpapi

import (
	"context"
	"slices"
	"sync"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/security/access"
)

// spareTimeout is the idle time after which a session is closed if its caller has another idle
// session.
const spareTimeout = time.Second

// sessionPool keeps a caller's sessions between requests that each need a session of their own.
// Opening and closing a session would cost each request two log entries. It is safe for concurrent
// use.
type sessionPool struct {
	mu   sync.Mutex    // guards idle
	idle []idleSession // most recently used last
}

type idleSession struct {
	*client.Session
	timer *time.Timer // closes the session
}

// get returns a session of c that no other request uses. Pass it to put or closeSession.
func (p *sessionPool) get(ctx context.Context, c *client.Client) (*client.Session, error) {
	if s := p.takeIdle(); s != nil {
		return s, nil
	}
	return c.NewSession(ctx, client.SessionConfig{})
}

// takeIdle removes and returns the most recently used session, or nil if there is none.
func (p *sessionPool) takeIdle() *client.Session {
	p.mu.Lock()
	defer p.mu.Unlock()
	for i, s := range slices.Backward(p.idle) {
		// A session has ended if the cluster has rejected it, for example under new access rules.
		if s.Context().Err() == nil && s.timer.Stop() {
			p.idle = slices.Delete(p.idle, i, i+1)
			return s.Session
		}
	}
	return nil
}

// mayKeepSessions reports whether a caller's idle sessions cannot use up a quota, which its other
// requests may need. The identity is nil without access rules.
func mayKeepSessions(identity *access.Identity) bool {
	return identity == nil || (identity.Quota.Sessions == 0 && identity.Quota.Connections == 0)
}

// put keeps a session that has no pending request.
func (p *sessionPool) put(ctx context.Context, s *client.Session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	timeout := idleTimeout
	if len(p.idle) > 0 {
		timeout = spareTimeout
	}
	p.idle = append(p.idle, idleSession{s, time.AfterFunc(timeout, func() {
		p.remove(s)
		closeSession(ctx, s)
	})})
}

func (p *sessionPool) remove(s *client.Session) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.idle = slices.DeleteFunc(p.idle, func(idle idleSession) bool { return idle.Session == s })
}

// closeSession closes s, even if ctx is done.
func closeSession(ctx context.Context, s *client.Session) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()
	_ = s.Close(ctx) // if this fails, the session expires
}
