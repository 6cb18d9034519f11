package quota

import (
	"sync"
	"time"

	"github.com/lockd/lockd/internal/security/access"
)

// minRejectionRate is the number of rejections per second that an identity may cause before it is
// throttled. If the identity's request quota is higher, that quota is used as the threshold.
const minRejectionRate = 1000

// Tracker counts the requests and connections of each identity. The zero value is ready to use. A
// Tracker is safe for concurrent use.
type Tracker struct {
	mu         sync.Mutex // guards identities, its values, and every Conn
	identities map[string]*usage
}

// Conn records the identity whose connection limit a connection counts toward. The zero value
// counts toward no identity.
type Conn struct {
	identity string
}

// usage is the state of one identity.
type usage struct {
	// level is the number of requests in the bucket. It drains at the rate of the quota.
	level float64
	// backlog is the number of rate-limited requests whose retry is not due yet. The retry delay
	// for a newly rejected request grows with the backlog, so that clients do not all retry
	// simultaneously. The backlog drains at the same rate as level.
	backlog   float64
	drainedAt time.Time // last update of level and backlog
	inFlight  int       // requests admitted on this node that have not ended

	// rejections is the level of a second bucket, which counts rejections for any reason.
	rejections float64
	rejectedAt time.Time

	connections int

	currentSecond               int64 // Unix time of the second that currentCount covers
	currentCount, previousCount int   // requests in that second and in the preceding second
}

// usageLocked returns the state of the named identity, creating it if necessary.
func (t *Tracker) usageLocked(name string) *usage {
	u := t.identities[name]
	if u == nil {
		if t.identities == nil {
			t.identities = make(map[string]*usage)
		}
		u = &usage{drainedAt: time.Now()}
		t.identities[name] = u
	}
	return u
}

// Admit checks a request against the rate limit of id. It returns zero if the request may proceed,
// and the caller must then call [Tracker.EndCommand] or [Tracker.EndQuery]. Otherwise it returns
// how long the client must wait before it retries. For an urgent request, such as a release or a
// renewal, the capacity of the bucket is doubled.
func (t *Tracker) Admit(id *access.Identity, urgent bool) (retryAfter time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.usageLocked(id.Name)
	if rate := float64(id.Quota.Requests); rate > 0 {
		now := time.Now()
		drained := rate * now.Sub(u.drainedAt).Seconds()
		u.level = min(max(u.level-drained, 0), 2*rate)
		u.backlog = min(max(u.backlog-drained, 0), rate)
		u.drainedAt = now
		// Cap the level, because many requests may have been admitted before the limit was set.
		level, capacity := min(u.level+float64(u.inFlight), 2*rate), rate
		if urgent {
			capacity += rate
		}
		if level+1 > capacity {
			u.backlog++
			return time.Duration((u.backlog + level - capacity) / rate * float64(time.Second))
		}
	}
	u.inFlight++
	return 0
}

// EndCommand records that an admitted command is no longer in flight. It does not add the command
// to the bucket; [Tracker.RecordApplied] does that.
func (t *Tracker) EndCommand(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.usageLocked(name).inFlight--
}

// EndQuery ends an admitted query and counts it, because a query does not appear in the log.
func (t *Tracker) EndQuery(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.usageLocked(name)
	u.inFlight--
	u.addRequest()
}

// RecordApplied counts a command from the log, regardless of which node admitted it.
func (t *Tracker) RecordApplied(name string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.usageLocked(name).addRequest()
}

func (u *usage) addRequest() {
	u.level++
	u.rotate(time.Now())
	u.currentCount++
}

// rotate advances the per-second counters to now.
func (u *usage) rotate(now time.Time) {
	switch second := now.Unix(); second - u.currentSecond {
	case 0:
	case 1:
		u.currentSecond = second
		u.previousCount = u.currentCount
		u.currentCount = 0
	default:
		u.currentSecond = second
		u.previousCount = 0
		u.currentCount = 0
	}
}

// RecordRejection counts a rejected request, and returns how long to pause reading from its
// connection. The pause keeps a client that ignores backoff from flooding the node with requests.
// It is zero for clients that respect the retry times.
func (t *Tracker) RecordRejection(id *access.Identity) (pause time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.usageLocked(id.Name)
	rate := max(float64(id.Quota.Requests), minRejectionRate)
	now := time.Now()
	u.rejections, u.rejectedAt = max(u.rejections-rate*now.Sub(u.rejectedAt).Seconds(), 0)+1, now
	return time.Duration(max(u.rejections-rate, 0) / rate * float64(time.Second))
}

// Connect counts c as a connection of id, and returns false if that would exceed the identity's
// limit. It returns true without counting if c is already counted or id is nil.
func (t *Tracker) Connect(c *Conn, id *access.Identity) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if id == nil || c.identity != "" {
		return true
	}
	u := t.usageLocked(id.Name)
	if limit := id.Quota.Connections; limit > 0 && u.connections >= int(limit) {
		return false
	}
	u.connections++
	c.identity = id.Name
	return true
}

// Reassign moves c to id after a change of the access rules, without checking the limit. It does
// nothing if c is not counted.
func (t *Tracker) Reassign(c *Conn, id *access.Identity) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.identity != "" {
		t.usageLocked(c.identity).connections--
		t.usageLocked(id.Name).connections++
		c.identity = id.Name
	}
}

// Disconnect stops counting c. It does nothing if c is not counted.
func (t *Tracker) Disconnect(c *Conn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if c.identity != "" {
		t.usageLocked(c.identity).connections--
		c.identity = ""
	}
}

// Usage returns the number of requests that the named identity made in the last full second, and
// its current number of connections.
func (t *Tracker) Usage(name string) (requests, connections uint32) {
	t.mu.Lock()
	defer t.mu.Unlock()
	u := t.identities[name]
	if u == nil {
		return 0, 0
	}
	u.rotate(time.Now())
	return uint32(u.previousCount), uint32(u.connections)
}
