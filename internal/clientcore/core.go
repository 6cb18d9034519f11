package clientcore

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/session"
)

// Session limits.
const (
	MinTTL = session.MinTTL
	MaxTTL = session.MaxTTL

	// Window is the number of sequence numbers that may be in use above the acknowledged one.
	Window = session.MaxWindow

	// MaxBacklog is the maximum number of calls that may wait for a sequence number or a
	// connection. For a new acquire, the acquires that are sent or queued also count.
	MaxBacklog = 100_000

	// maxReattaching is the number of calls in flight at which queued acquires stop being resent
	// after a disconnect. It exceeds Window, so that new calls cannot use it up.
	maxReattaching = 2 * Window

	// maxClosingSessions is the maximum number of earlier sessions that the core tries to close. A
	// session that is not closed expires after its TTL.
	maxClosingSessions = 8

	// maxRetryInterval is the maximum time to wait for a response before retrying a request.
	maxRetryInterval = time.Second
)

// Errors returned by Do, Release and Abandon.
var (
	// ErrClosed means that the core was closed, or that the cluster rejected the session.
	ErrClosed = errors.New("client: closed")
	// ErrBacklog means that MaxBacklog calls are already waiting.
	ErrBacklog = errors.New("client: too many pending calls")
	// ErrNotHeld means that Release was called for a hold that has ended.
	ErrNotHeld = errors.New("client: call holds no lock")
	// ErrNotACall means that Abandon was called for a finished call.
	ErrNotACall = errors.New("client: no such call")
)

// Config holds the parameters of a Core's sessions.
type Config struct {
	// ID is a random base ID. Each session derives its own ID by XORing its generation number into
	// the last four bytes.
	ID session.ID

	// TTL is the session TTL, from MinTTL to MaxTTL.
	TTL time.Duration

	// Grace is the disconnect grace period. If it is nonzero, the cluster ends the session when its
	// connection has been closed for that period. Grace then replaces the TTL when the core
	// computes the validity deadline and the keepalive interval. It must be zero or between MinTTL
	// and TTL.
	Grace time.Duration
}

// Validate returns an error if a field is out of range.
func (c Config) Validate() error {
	if c.TTL < MinTTL || c.TTL > MaxTTL {
		return fmt.Errorf("client: TTL %v must be between %v and %v", c.TTL, MinTTL, MaxTTL)
	}
	if c.Grace != 0 && (c.Grace < MinTTL || c.Grace > c.TTL) {
		return fmt.Errorf("client: grace %v must be 0, or between %v and the TTL (%v)", c.Grace, MinTTL, c.TTL)
	}
	return nil
}

// effectiveTTL returns how long a session is guaranteed to last after the leader receives a
// keepalive, even if the connection closes.
func (c Config) effectiveTTL() time.Duration {
	if c.Grace != 0 {
		return c.Grace
	}
	return c.TTL
}

// phase is the state of the current session.
type phase uint8

const (
	opening  phase = iota // waiting for the response to OpenRequest
	open                  // valid until the validity deadline
	stopping              // Close was called; only CloseRequests are sent
	stopped
)

// Core keeps a session alive, replaces it when it is lost, and tracks the calls made in it. See the
// package documentation for its usage. It is not safe for concurrent use.
type Core struct {
	cfg Config

	now           time.Duration // latest time seen, plus suspendOffset
	suspendOffset time.Duration // total time that the driver's clock missed while suspended

	phase      phase
	generation uint32
	ref        Ref
	validity   validity
	inJeopardy bool
	// The next keepalive is due at idleKeepAliveAt if the session may postpone it, and otherwise
	// at keepAliveAt.
	keepAliveAt, idleKeepAliveAt time.Duration
	postponed                    postponement
	neverPostpone                bool // StopPostponing was called
	// idleTimeout is how long the primary connection may be idle before it is probed.
	idleTimeout     time.Duration
	openRetry       retryState       // state of the current session's OpenRequest
	closingSessions []closingSession // earlier sessions that must be closed

	conns connPair
	calls callTable

	out, spare output
}

// output collects the effects between two calls to Output.
type output struct {
	effects  []Effect
	requests []SendRequest // storage for the effects of that type
}

// retryState tracks a message that is retried until a response arrives.
type retryState struct {
	started   bool
	firstSent time.Duration
	retryAt   time.Duration
	tries     uint32  // number of Retry responses
	awaited   connSet // connections on which an attempt awaits its response
}

// closingSession is a session that the client has given up. Closing it frees its locks before its
// TTL expires.
type closingSession struct {
	notBefore time.Duration // time of the first CloseRequest
	ref       Ref
	retry     retryState
	lost      bool          // see CloseRequest.Lost
	expiresAt time.Duration // stop retrying at this time, one TTL after the session was given up
}

// New returns a Core that opens its session as soon as it has a connection.
func New(cfg Config) (*Core, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	core := &Core{cfg: cfg, conns: newConnPair(), calls: newCallTable()}
	core.idleTimeout = core.minIdleTimeout()
	core.newSession()
	core.dial(core.conns.primary)
	return core, nil
}

// newSession starts opening a session with the next ID.
func (c *Core) newSession() {
	c.phase = opening
	c.ref = Ref{ID: c.cfg.ID}
	suffix := c.ref.ID[len(c.ref.ID)-4:]
	binary.BigEndian.PutUint32(suffix, binary.BigEndian.Uint32(suffix)^c.generation)
	c.generation++
	c.validity = newValidity(c.cfg.effectiveTTL())
	c.inJeopardy = false
	c.postponed = postponement{}
	c.openRetry = retryState{}
	for s := range c.conns.byID {
		c.conns.byID[s].oldestKeepAlive = 0
	}
}

// Output returns the effects produced since the last call. The driver must execute them in order.
// The slice is valid only until the next call to Output.
func (c *Core) Output() []Effect {
	c.out, c.spare = output{effects: c.spare.effects[:0], requests: c.spare.requests[:0]}, c.out
	return c.spare.effects
}

func (c *Core) emit(e Effect) { c.out.effects = append(c.out.effects, e) }

func (c *Core) emitRequest(conn ConnID, r Request) {
	c.out.requests = append(c.out.requests, SendRequest{Conn: conn, Request: r})
	c.emit(&c.out.requests[len(c.out.requests)-1])
}

// ValidUntil returns the validity deadline of all holds, on the driver's clock. It returns false if
// no session is open.
func (c *Core) ValidUntil() (time.Duration, bool) {
	return c.validity.until - c.suspendOffset, c.phase == open
}

// Ref returns the ref of the current session. It returns false if the session is not open.
func (c *Core) Ref() (Ref, bool) { return c.ref, c.phase == open }

// LastSeq returns the highest sequence number that the current session has used.
func (c *Core) LastSeq() uint64 { return c.calls.lastSeq }

// Deadline returns the time at which the driver must call Wake. It returns false if no timer is
// pending.
func (c *Core) Deadline() (time.Duration, bool) {
	earliest, found := time.Duration(0), false
	consider := func(t time.Duration) {
		if !found || t < earliest {
			earliest, found = t, true
		}
	}
	switch c.phase {
	case opening:
		if c.openRetry.started {
			consider(c.openRetry.firstSent + c.validity.period)
			if c.conns.anyUp() {
				consider(c.openRetry.retryAt)
			}
		}
	case open:
		consider(c.validity.until)
		consider(c.nextKeepAlive())
		if !c.inJeopardy {
			consider(c.validity.jeopardyAt())
		}
		if len(c.calls.breaks) > 0 {
			consider(c.calls.breaks[0].deadline)
		}
		if c.calls.hasRetry && c.conns.anyUp() {
			consider(c.calls.retryAt)
		}
		if c.calls.timeoutAt != 0 && c.conns.anyUp() {
			consider(c.calls.timeoutAt)
		}
		if at, ok := c.nextProbeDeadline(); ok {
			consider(at)
		}
	case stopping, stopped:
	}
	for i := range c.closingSessions {
		consider(c.closingSessions[i].expiresAt)
		if c.closingSessions[i].notBefore > c.now {
			consider(c.closingSessions[i].notBefore)
		}
		if c.closingSessions[i].retry.started && c.conns.anyUp() {
			consider(c.closingSessions[i].retry.retryAt)
		}
	}
	return earliest - c.suspendOffset, found
}

// Wake performs the work that is due at now. It is safe to call before Deadline.
func (c *Core) Wake(now time.Duration) {
	c.advance(now)
	c.step()
}

// Suspended records that the driver's clock missed the given amount of real time. For example,
// CLOCK_MONOTONIC falls behind CLOCK_BOOTTIME during a system suspend. Each gap must be reported
// only once.
func (c *Core) Suspended(now, missed time.Duration) {
	c.suspendOffset += max(missed, 0)
	c.advance(now)
	c.step()
}

// Close ends the session and all of its calls. A Closed effect follows when the cluster confirms,
// or when the session's TTL has passed.
func (c *Core) Close(now time.Duration) {
	c.advance(now)
	if c.phase < stopping {
		c.scheduleClose(0, false)
		for i := range c.closingSessions {
			c.closingSessions[i].notBefore = 0
		}
		c.calls.closeAll(c)
		c.phase = stopping
	}
	c.step()
}

// advance updates the clock and ends the session if its validity deadline has passed. Every input
// calls it first, so a message that arrives after the deadline cannot revive the session.
func (c *Core) advance(now time.Duration) {
	c.now = max(c.now, now+c.suspendOffset)
	switch {
	case c.phase == open && c.now >= c.validity.until:
		c.loseSession(LossValidity)
		c.rotateConns()
	case c.phase == open:
		c.recordPostponement()
	case c.phase == opening && c.openRetry.started && c.now >= c.openRetry.firstSent+c.validity.period:
		c.newSession() // a response would arrive after the validity deadline
		c.rotateConns()
	}
}

// step performs all work that is due.
func (c *Core) step() {
	switch c.phase {
	case opening:
		c.sendOpen()
	case open:
		c.updateJeopardy()
		c.deliverWithheld()
		c.calls.endBroken(c)
		if c.now >= c.nextKeepAlive() || (c.isUrgent() && !c.postponed.urgentSent) {
			c.sendKeepAlives()
		}
		c.calls.step(c)
		c.checkUnresponsive()
	case stopping, stopped:
	}
	c.calls.storeArrival(c.now)
	c.sendCloses()
}

// updateJeopardy emits Jeopardy when the validity deadline is near, and Safe when it has been
// extended again.
func (c *Core) updateJeopardy() {
	switch inJeopardy := c.now >= c.validity.jeopardyAt(); {
	case inJeopardy && !c.inJeopardy:
		c.emit(Jeopardy{ValidUntil: c.validity.until - c.suspendOffset})
		c.inJeopardy = true
	case !inJeopardy && c.inJeopardy:
		c.emit(Safe{ValidUntil: c.validity.until - c.suspendOffset})
		c.inJeopardy = false
	}
}

// loseSession permanently ends the current session and starts opening a new one. It notifies the
// callers to stop using their locks, and closes the old session so that the cluster frees those
// locks.
func (c *Core) loseSession(cause LossCause) {
	holds := c.calls.holds()
	c.emit(Lost{Ref: c.ref, Cause: cause, Holds: holds})
	c.calls.reset(c)
	switch {
	case cause == LossUnknown:
	case len(holds) > 0:
		// Requests may still reach the cluster. The callers need the margin to stop their work.
		c.scheduleClose(c.validity.margin, true)
	default:
		c.scheduleClose(0, false)
	}
	c.newSession()
}

// scheduleClose adds the current session to the list of sessions to close after delay.
func (c *Core) scheduleClose(delay time.Duration, lost bool) {
	if c.phase != open {
		return
	}
	if len(c.closingSessions) == maxClosingSessions {
		c.closingSessions = c.closingSessions[1:]
	}
	c.closingSessions = append(c.closingSessions,
		closingSession{ref: c.ref, lost: lost, notBefore: c.now + delay, expiresAt: c.now + c.cfg.TTL})
}

// retryInterval returns how long to wait for a response before retrying a request.
func (c *Core) retryInterval() time.Duration { return min(c.keepAliveInterval(), maxRetryInterval) }
