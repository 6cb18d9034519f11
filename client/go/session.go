package client

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// A SessionID is the public ID of a session. It is not a secret and does not authorize any
// operation. A [Session] gets a new ID each time it reopens after being lost.
type SessionID [16]byte

// String returns the ID in hexadecimal.
func (id SessionID) String() string { return hex.EncodeToString(id[:]) }

// SessionConfig configures [Client.NewSession]. Zero fields default to the values in the client's
// [Config].
type SessionConfig struct {
	TTL      time.Duration // see Config.TTL
	Grace    time.Duration // see Config.Grace
	Identity string        // see Config.Identity
}

// minLifetime returns how long the cluster keeps the session after a keepalive, even if the
// connection breaks.
func (c *SessionConfig) minLifetime() time.Duration { return min(c.TTL, cmp.Or(c.Grace, c.TTL)) }

func (c *SessionConfig) validate(typeName string) error {
	var errs []error
	ttl := cmp.Or(c.TTL, DefaultTTL)
	if ttl < clientcore.MinTTL || ttl > clientcore.MaxTTL {
		errs = append(errs, fmt.Errorf("client: %s.TTL %v is not between %v and %v",
			typeName, ttl, clientcore.MinTTL, clientcore.MaxTTL))
	}
	if c.Grace != 0 && (c.Grace < clientcore.MinTTL || c.Grace > ttl) {
		errs = append(errs, fmt.Errorf("client: %s.Grace %v must be 0 or between %v and the TTL (%v)",
			typeName, c.Grace, clientcore.MinTTL, ttl))
	}
	if len(c.Identity) > maxIdentityLen {
		errs = append(errs, fmt.Errorf("client: %s.Identity is too long (%d bytes, maximum %d)",
			typeName, len(c.Identity), maxIdentityLen))
	}
	return errors.Join(errs...)
}

// A Session owns a set of locks and keeps them alive by sending keepalives. Most programs need only
// the client's default session.
//
// If the cluster does not confirm a keepalive in time, the session is lost along with all of its
// locks. It then reopens automatically with a new ID, and its pending requests rejoin the end of
// their queues.
//
// On a busy node, a session without locks and requests skips up to every other keepalive, unless
// [Session.Events] is used. A shorter outage can then end it: about 7.8 s instead of 10.8 s with
// the default TTL. This never affects a held lock.
//
// A Session is safe for concurrent use by multiple goroutines.
type Session struct {
	c         *Client
	cfg       SessionConfig
	driver    *driver
	closing   chan struct{}   // closed when the session starts to close, or has ended
	ended     chan struct{}   // closed when the driver has stopped
	ctx       context.Context // parent context of the driver's goroutines
	stop      context.CancelCauseFunc
	lastOwner atomic.Uint64 // most recently assigned owner ID
	unusable  atomic.Bool   // the session is rejected, closing or closed

	closedAt     atomic.Pointer[time.Time]     // nil until the session is closed
	parked       atomic.Pointer[parkedSession] // nil unless it was closed under running work
	closeWarning sync.Once                     // concurrent calls to Close warn once

	mu        sync.Mutex       // guards the fields below
	instance  *sessionInstance // current instance; may not be open yet
	listeners map[*listener]struct{}
	endErr    error // why the driver stopped
}

// A sessionInstance is one session in the cluster, from the request to open it until it is lost or
// closed. A Session starts a new instance each time it reopens. This type holds the state that
// other goroutines read without the driver's mutex.
type sessionInstance struct {
	id     SessionID     // set before opened is closed
	idText string        // id as a string; set with id
	ref    wire.Ref      // contains the private ID; set with id
	opened chan struct{} // closed when the cluster has opened the session
	until  atomic.Int64  // validity deadline, in client time
	ctx    context.Context
	cancel context.CancelCauseFunc

	// lastMinHoldToken is the highest token received for a hold that may have a minimum hold time.
	// It is guarded by the driver's mutex.
	lastMinHoldToken uint64

	// openTrace is the span of the NewSession call. It is nil for an instance that the session
	// opens by itself, which can happen long after that trace has ended.
	openTrace wire.TraceContext
}

// A SessionEventKind identifies the type of a [SessionEvent].
type SessionEventKind uint8

// Session event kinds.
const (
	// SessionOpened indicates that the session is open and can hold locks.
	SessionOpened SessionEventKind = iota + 1

	// SessionJeopardy is a warning that the session may be lost soon. More than half of the
	// validity period has elapsed without a confirmed keepalive.
	SessionJeopardy

	// SessionSafe indicates that a keepalive was confirmed after SessionJeopardy.
	SessionSafe

	// SessionLost indicates that the session and all of its locks were lost.
	SessionLost
)

// String returns the name of the kind, such as "opened".
func (k SessionEventKind) String() string {
	switch k {
	case SessionOpened:
		return "opened"
	case SessionJeopardy:
		return "jeopardy"
	case SessionSafe:
		return "safe"
	case SessionLost:
		return "lost"
	default:
		return "?"
	}
}

// A SessionEvent reports a change in the state of a session. See [Session.Events].
type SessionEvent struct {
	Kind       SessionEventKind
	ID         SessionID
	ValidUntil time.Time
	Err        error // the cause, for SessionLost
}

// Session returns the default session. It is opened in the background on first use.
func (c *Client) Session() *Session {
	c.mu.Lock()
	defer c.mu.Unlock()
	if s := c.defaultSession; s == nil || (s.unusable.Load() && !c.hasReached(phaseStopping)) {
		c.defaultSession = c.startSessionLocked(c.withDefaults(SessionConfig{}), nil)
	}
	return c.defaultSession
}

// NewSession opens an additional session and blocks until it is open. The session stays open until
// it or the client is closed.
func (c *Client) NewSession(ctx context.Context, cfg SessionConfig) (*Session, error) {
	cfg = c.withDefaults(cfg)
	if err := cfg.validate("SessionConfig"); err != nil {
		return nil, &Error{Op: opOpen, Known: true, Err: fmt.Errorf("%w: %w", ErrInvalid, err)}
	}
	trace := encodeTrace(ctx) // calls into ctx, so it must precede the mutex
	c.mu.Lock()
	s := c.startSessionLocked(cfg, trace)
	c.mu.Unlock()
	call := newCall(opOpen, "")
	if !s.driver.step(func(d *driver, _ time.Duration) { d.awaitOpen(call) }) {
		call.fail(asError(s.endReason()))
	}
	if r := s.await(ctx, call); r.err != nil {
		s.stop(ErrReleased)
		<-s.ended
		return nil, r.err
	}
	return s, nil
}

// withDefaults fills the zero fields of cfg from the client's configuration.
func (c *Client) withDefaults(cfg SessionConfig) SessionConfig {
	cfg.TTL = cmp.Or(cfg.TTL, c.cfg.TTL)
	cfg.Grace = cmp.Or(cfg.Grace, min(c.cfg.Grace, cfg.TTL))
	cfg.Identity = cmp.Or(cfg.Identity, c.cfg.Identity)
	return cfg
}

// startSessionLocked creates a session and starts its driver. If the client is closed, the returned
// session has already ended. The caller must hold c.mu.
func (c *Client) startSessionLocked(cfg SessionConfig, trace wire.TraceContext) *Session {
	s := &Session{
		c: c, cfg: cfg, closing: make(chan struct{}), ended: make(chan struct{}),
		listeners: make(map[*listener]struct{}),
	}
	s.ctx, s.stop = context.WithCancelCause(c.until(phaseClosed))
	s.instance = s.newInstance()
	s.instance.openTrace = trace
	var err error
	s.driver, err = newDriver(s)
	if err == nil && c.hasReached(phaseStopping) {
		err = ErrClosed
	}
	if err != nil {
		s.driver.advance(driverStopped)
		s.end(err)
		return s
	}
	c.sessions[s] = struct{}{}
	c.tasks.start(s.driver.run)
	return s
}

// markClosing ends the waits that are not calls. Once the driver runs, only its steps may call it.
func (s *Session) markClosing() {
	s.unusable.Store(true)
	if !isClosed(s.closing) {
		close(s.closing)
	}
}

// end marks the session as permanently ended and records the reason.
func (s *Session) end(reason error) {
	s.markClosing()
	s.mu.Lock()
	s.endErr = reason
	s.instance.cancel(reason)
	s.mu.Unlock()
	close(s.ended)
	s.stop(reason)
}

// newInstance returns a session instance that is not open yet.
func (s *Session) newInstance() *sessionInstance {
	inst := &sessionInstance{opened: make(chan struct{})}
	ctx, cancel := context.WithCancelCause(context.WithoutCancel(s.ctx))
	inst.ctx, inst.cancel = &holdContext{Context: ctx, hold: errFunc(func() error {
		if isClosed(inst.opened) && int64(s.c.clock.Now()) >= inst.until.Load() {
			s.driver.step(func(d *driver, now time.Duration) { // cancels ctx
				d.checkSuspend(now)
				d.core.Wake(now)
			})
		}
		return ctx.Err()
	})}, cancel
	return inst
}

// currentInstance returns the current instance, which may not be open yet.
func (s *Session) currentInstance() *sessionInstance {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.instance
}

// ID returns the session's current public ID, or the zero ID while the session is not open.
func (s *Session) ID() SessionID {
	if inst := s.currentInstance(); isClosed(inst.opened) {
		return inst.id
	}
	return SessionID{}
}

// Context returns a context that is canceled when the session is lost or closed. After a loss, call
// Context again to get the context of the reopened session. A session without locks and requests
// can be lost after a shorter outage; see [Session].
func (s *Session) Context() context.Context { return s.currentInstance().ctx }

// ValidUntil returns the time until which the session is guaranteed to last, or the zero time while
// it is not open. After Close, the result is no later than the time at which Close was called. A
// break can end a lock earlier; see [Lock.ValidUntil].
func (s *Session) ValidUntil() time.Time {
	until := s.confirmedUntil()
	if closed := s.closedAt.Load(); closed != nil && closed.Before(until) {
		return *closed
	}
	return until
}

// confirmedUntil is like ValidUntil but ignores Close.
func (s *Session) confirmedUntil() time.Time {
	if inst := s.currentInstance(); isClosed(inst.opened) {
		return s.c.clock.ToTime(time.Duration(inst.until.Load()))
	}
	return time.Time{}
}

// endReason returns the reason the session has ended.
func (s *Session) endReason() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.endErr
}

// A stepFunc is the body of one driver step. Its now argument is the monotonic time.
type stepFunc func(d *driver, now time.Duration)

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}
