package overload

import (
	"time"

	"github.com/lockd/lockd/internal/pacing"
)

// A Flow holds the waiting requests of one sender, which are admitted in FIFO order. The zero value
// is an empty flow. A Flow must be used with only one [Gate].
type Flow[K comparable, T any] struct {
	inProgress  int  // number of requests that were admitted but are not done
	isThrottled bool // Push has returned a limit, and no request has completed since then

	// The remaining fields are used only while requests are waiting.
	requests pacing.Backlog[*request[K, T]]
	byKey    map[K]*request[K, T]
	group    *group[K, T]
	turn     *pacing.Entry[*Flow[K, T]]
}

// A request is a waiting request together with its retries.
type request[K comparable, T any] struct {
	key       K
	values    []T
	arrivedAt time.Duration
	entry     *pacing.Entry[*request[K, T]]
}

// A group is a set of flows that have waiting requests and share one turn.
type group[K comparable, T any] struct {
	name  string
	flows pacing.Backlog[*Flow[K, T]]
	turn  *pacing.Entry[*group[K, T]]
}

// A queue holds the waiting requests of all flows. The zero value is empty.
type queue[K comparable, T any] struct {
	flows  int // number of flows that have waiting requests
	groups pacing.Backlog[*group[K, T]]
	byName map[string]*group[K, T]
}

func (q *queue[K, T]) push(now time.Duration, groupName string, f *Flow[K, T], key K, value T) {
	if f.requests.Len() == 0 {
		q.addFlow(now, groupName, f)
	}
	r := f.byKey[key]
	if r == nil {
		r = &request[K, T]{key: key, arrivedAt: now}
		r.entry = f.requests.PushBehind(now, r)
		f.byKey[key] = r
	}
	r.values = append(r.values, value)
}

func (q *queue[K, T]) addFlow(now time.Duration, groupName string, f *Flow[K, T]) {
	g := q.byName[groupName]
	if g == nil {
		if q.byName == nil {
			q.byName = make(map[string]*group[K, T])
		}
		g = &group[K, T]{name: groupName}
		g.turn = q.groups.PushBehind(now, g)
		q.byName[groupName] = g
	}
	f.byKey = make(map[K]*request[K, T])
	f.group = g
	f.turn = g.flows.Push(now, f, nil)
	q.flows++
}

// dropFlow forgets a flow that has no waiting requests, and whose turn has been removed.
func (q *queue[K, T]) dropFlow(f *Flow[K, T]) {
	if f.group.flows.Len() == 0 {
		q.groups.Remove(f.group.turn)
		delete(q.byName, f.group.name)
	}
	f.byKey = nil
	f.group = nil
	f.turn = nil
	q.flows--
}

// pop removes and returns the next request. The queue must not be empty. In a crowd, flows are
// ordered like the requests in a client's backlog, so that some of them are served in time.
func (q *queue[K, T]) pop(now time.Duration, isCrowded bool) (f *Flow[K, T], values []T) {
	g := q.groups.PopOldest()
	g.turn = q.groups.PushBehind(now, g)
	if isCrowded {
		f = g.flows.Pop(now)
	} else {
		f = g.flows.PopOldest()
	}
	r := f.requests.PopOldest()
	delete(f.byKey, r.key)
	if f.requests.Len() > 0 {
		f.turn = g.flows.PushBehind(now, f)
	} else {
		q.dropFlow(f)
	}
	return f, r.values
}

// withdraw removes and returns a request, or returns nil if it is not waiting.
func (q *queue[K, T]) withdraw(now time.Duration, f *Flow[K, T], key K) []T {
	r := f.byKey[key]
	if r == nil {
		return nil
	}
	f.requests.Remove(r.entry)
	delete(f.byKey, key)
	if f.requests.Len() == 0 {
		f.isThrottled = false
		f.group.flows.Remove(f.turn)
		f.group.flows.GaveUp(now - r.arrivedAt)
		q.dropFlow(f)
	}
	return r.values
}
