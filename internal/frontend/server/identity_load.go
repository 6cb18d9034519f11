package server

import (
	"sync"
	"time"

	"github.com/lockd/lockd/internal/security/access"
)

// identityLoads count what the clients of each identity do, and bound how many requests they make in a second. Those that go to the log count on every node, as each of them applies it; so the
// bound holds for all nodes together, but for what is under way. Reads count on the node that answers them.
type identityLoads struct {
	mu sync.Mutex // guards the map and what is in it
	of map[string]*identityLoad
}

// identityLoad is that of one identity.
type identityLoad struct {
	spent    float64 // requests that have come, and have not had their time yet
	refused  float64 // that were told to come again, and have not had the time to: the next one is to come behind them
	at       time.Time
	underWay int // commands of this node's clients that are not answered

	refusals  float64 // of any kind, that have not had their time yet
	refusedAt time.Time

	connections int

	second       int64 // since 1970, in which now are counted
	now, earlier int   // in that second, and in the one before it
}

func (l *identityLoads) named(name string) *identityLoad {
	q := l.of[name]
	if q == nil {
		if l.of == nil {
			l.of = make(map[string]*identityLoad)
		}
		q = &identityLoad{at: time.Now()}
		l.of[name] = q
	}
	return q
}

// count counts a command that was let pass, here or by another node.
func (l *identityLoads) count(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.named(name).count()
}

// leaveRead tells that a read was let pass, and counts it: it does not come back in the log.
func (l *identityLoads) leaveRead(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.named(name)
	q.underWay--
	q.count()
}

func (q *identityLoad) count() {
	q.spent++
	q.turn(time.Now())
	q.now++
}

func (q *identityLoad) turn(now time.Time) {
	switch second := now.Unix(); second - q.second {
	case 0:
	case 1:
		q.second, q.earlier, q.now = second, q.now, 0
	default:
		q.second, q.earlier, q.now = second, 0, 0
	}
}

// enter lets a command of a client pass, or returns how long it has to wait. What gives locks back, or keeps them, may be ahead by a second.
func (l *identityLoads) enter(who *access.Identity, urgent bool) (wait time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q := l.named(who.Name)
	if most := float64(who.AtMost.Requests); most > 0 {
		now := time.Now()
		had := most * now.Sub(q.at).Seconds()
		q.spent, q.refused, q.at = min(max(q.spent-had, 0), 2*most), min(max(q.refused-had, 0), most), now
		spent, room := min(q.spent+float64(q.underWay), 2*most), most // more may be under way from before there was a limit
		if urgent {
			room += most
		}
		if spent+1 > room {
			q.refused++
			return time.Duration((q.refused + spent - room) / most * float64(time.Second))
		}
	}
	q.underWay++
	return 0
}

// refusalsMost is how many requests of an identity are refused in a second, at least; if its rate is higher, so many.
const refusalsMost = 1000

// refusal counts a request that is refused, and returns how long to read nothing from its connection. Who waits as he is told never has to: but somebody who does
// not could keep the node busy with nothing but refusals.
func (l *identityLoads) refusal(who *access.Identity) (pause time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	q, most, now := l.named(who.Name), max(float64(who.AtMost.Requests), refusalsMost), time.Now()
	q.refusals, q.refusedAt = max(q.refusals-most*now.Sub(q.refusedAt).Seconds(), 0)+1, now
	return time.Duration(max(q.refusals-most, 0) / most * float64(time.Second))
}

// connect counts a connection, once, unless its identity has as many as it may; then it reports false. Without rules nothing is counted.
func (l *identityLoads) connect(c *client, who *access.Identity) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if who == nil || c.connectedAs != "" {
		return true
	}
	q := l.named(who.Name)
	if most := who.AtMost.Connections; most > 0 && q.connections >= int(most) {
		return false
	}
	q.connections++
	c.connectedAs = who.Name
	return true
}

// rename lets a connection count for whom the present rules call its client.
func (l *identityLoads) rename(c *client, who *access.Identity) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.connectedAs != "" { // it counts, and is not over
		l.named(c.connectedAs).connections--
		l.named(who.Name).connections++
		c.connectedAs = who.Name
	}
}

func (l *identityLoads) disconnect(c *client) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.connectedAs != "" {
		l.named(c.connectedAs).connections--
		c.connectedAs = ""
	}
}

// leave tells that a command which was let pass is answered.
func (l *identityLoads) leave(name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.named(name).underWay--
}

// tell completes what an identity has: the requests of the last full second, and its connections.
func (l *identityLoads) tell(has *access.Quota, name string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if q := l.of[name]; q != nil {
		q.turn(time.Now())
		has.Requests, has.Connections = uint32(q.earlier), uint32(q.connections)
	}
}
