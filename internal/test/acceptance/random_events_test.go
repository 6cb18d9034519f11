package acceptance

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/lockd/lockd/client/go"
)

// watchEvent is an event from either the Go client or the HTTP API.
type watchEvent struct {
	kind     string
	name     string
	token    uint64
	revision client.Revision
	// isSnapshot is true if the event describes existing state during a resync, not a change.
	isSnapshot bool
}

func (e watchEvent) String() string {
	return fmt.Sprintf("%d.%d (%s %s, token %d)", e.revision.Index, int64(e.revision.Place), e.name, e.kind, e.token)
}

// holderSet is the set of holds that remain after a sequence of events.
type holderSet map[string]bool

func (s holderSet) apply(e watchEvent) {
	switch e.kind {
	case client.EventGranted.String():
		s[fmt.Sprint(e.name, "#", e.token)] = true
	case client.EventEnded.String():
		delete(s, fmt.Sprint(e.name, "#", e.token))
	}
}

// watchCheck compares the events that one watcher receives with the log.
type watchCheck struct {
	oracle   *oracle
	label    string
	name     string
	isPrefix bool
	// withCurrentState is true if the watch starts with the current state.
	withCurrentState bool

	// The fields below are guarded by oracle.mu.
	startTime       time.Time    // Zero until the watch has taken effect.
	uncheckedEvents []watchEvent // Received but not checked yet.
	// hasPosition is true once nextEvent has been set.
	hasPosition   bool
	nextEvent     int       // Index of the first undelivered event in oracle.events.
	resyncHolders holderSet // Non-nil during a resync.
	stopped       bool      // The watch has ended with an error.
	observing     bool      // Observe has reported at least once.
	leaderToken   uint64    // Token that Observe reported last.
}

func (c *watchCheck) markStarted() {
	c.oracle.mu.Lock()
	defer c.oracle.mu.Unlock()
	if c.startTime.IsZero() {
		c.startTime = time.Now()
	}
}

func (c *watchCheck) receive(e watchEvent) {
	c.oracle.mu.Lock()
	defer c.oracle.mu.Unlock()
	c.uncheckedEvents = append(c.uncheckedEvents, e)
}

func (c *watchCheck) recordLeader(token uint64) {
	c.oracle.mu.Lock()
	defer c.oracle.mu.Unlock()
	c.observing, c.leaderToken = true, token
}

func (c *watchCheck) stop() {
	c.oracle.mu.Lock()
	defer c.oracle.mu.Unlock()
	c.stopped = true
}

func (c *watchCheck) matches(name string) bool {
	return name == c.name || c.isPrefix && strings.HasPrefix(name, c.name)
}

// indexAfter returns the position of the first logged event after a revision.
func (c *watchCheck) indexAfter(r client.Revision) int {
	return sort.Search(len(c.oracle.events), func(i int) bool {
		rev := c.oracle.events[i].revision
		return cmp.Or(cmp.Compare(rev.Index, r.Index), cmp.Compare(rev.Place, r.Place)) > 0
	})
}

// nextExpected returns the position of the next event that the watcher must receive, or the end of
// the log. A new watcher may also receive older events from a lagging node.
func (c *watchCheck) nextExpected() int {
	events, i := c.oracle.events, c.nextEvent
	for i < len(events) && (!c.matches(events[i].name) || !c.hasPosition && !events[i].appliedAt.After(c.startTime)) {
		i++
	}
	return i
}

// check verifies the events received since the last call. The caller holds oracle.mu.
func (c *watchCheck) check() {
	for _, e := range c.uncheckedEvents {
		switch {
		case e.kind == client.EventResync.String():
			c.oracle.w.trace("%s: resync at %v", c.label, e)
			c.resyncHolders = holderSet{}
		case e.kind == client.EventCurrent.String():
			c.checkState(e)
		case !c.matches(e.name):
			c.oracle.w.fail("watch event", e.name, "%s of %q received %v", c.label, c.name, e)
		case c.resyncHolders != nil:
			c.resyncHolders.apply(e)
		default:
			c.checkEvent(e)
		}
	}
	c.uncheckedEvents = c.uncheckedEvents[:0]
}

func (c *watchCheck) checkEvent(e watchEvent) {
	w, events := c.oracle.w, c.oracle.events
	e.revision.Incarnation = [16]byte{}
	i, expected := c.indexAfter(e.revision)-1, c.nextExpected()
	switch {
	case i < 0 || events[i].watchEvent != e:
		w.fail("watch event", e.name, "%s received %v, which is not in the log", c.label, e)
	case i > expected:
		w.fail("watch gap", events[expected].name, "%s skipped %v and received %v",
			c.label, events[expected].watchEvent, e)
	case c.hasPosition && i < expected:
		w.fail("watch repeat", e.name, "%s received %v again", c.label, e)
	}
	c.hasPosition, c.nextEvent = true, i+1
}

// checkState compares the holders that a resync delivered with the log at its final revision.
func (c *watchCheck) checkState(end watchEvent) {
	c.hasPosition, c.nextEvent = true, c.indexAfter(end.revision)
	want := holderSet{}
	for _, e := range c.oracle.events[:c.nextEvent] {
		if c.matches(e.name) {
			want.apply(e.watchEvent)
		}
	}
	if c.resyncHolders == nil || !maps.Equal(c.resyncHolders, want) {
		c.oracle.w.fail("watch state", c.name, "%s has the holders %v after a resync at %v, want %v",
			c.label, slices.Sorted(maps.Keys(c.resyncHolders)), end, slices.Sorted(maps.Keys(want)))
	}
	c.resyncHolders = nil
}

// describeLag describes the events that the watcher has not received yet. It returns the empty
// string if the watcher is up to date. It must be called only when no lock is held.
func (c *watchCheck) describeLag() string {
	c.oracle.mu.Lock()
	defer c.oracle.mu.Unlock()
	switch expected := c.nextExpected(); {
	case c.stopped, c.observing && c.leaderToken == 0:
		return ""
	case c.observing:
		return fmt.Sprintf("%s still reports token %d as the leader of %s", c.label, c.leaderToken, c.name)
	case c.startTime.IsZero():
		return c.label + " never started"
	case c.resyncHolders != nil || len(c.uncheckedEvents) > 0:
		return c.label + " did not complete its resync"
	case expected < len(c.oracle.events):
		return fmt.Sprintf("%s received neither %v nor a resync", c.label, c.oracle.events[expected].watchEvent)
	}
	return ""
}
