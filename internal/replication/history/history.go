package history

import (
	"iter"
	"time"

	"github.com/lockd/lockd/lockd/locktable"
)

// Table is what a Log asks the [locktable.Table] that it follows.
type Table interface {
	Clock() time.Duration
	Queued(name string) int
	Queues() iter.Seq2[string, int]
	Totals() (holds, waits int)
}

// Log is what one node knows of the past of its locks.
type Log struct {
	begun    bool
	since    time.Duration // cluster time
	calendar calendar
	holds    holds
	waits    waits
	all      minutes
}

// Begun reports whether Apply was called.
func (l *Log) Begun() bool { return l.begun }

// Needs reports whether Apply has anything to remember of an entry: of half of them it has not, and to know the time of day costs more than that.
func (l *Log) Needs(events []locktable.Event) bool {
	for i := range events {
		if e := &events[i]; e.Kind != locktable.HoldBegan || l.contended(e) {
			return true
		}
	}
	return !l.begun
}

// contended reports whether the grant that an event tells of is of a lock that others wait for, or did lately.
func (l *Log) contended(e *locktable.Event) bool {
	return e.Waited > 0 || l.waits.byName[e.Name] != nil
}

// Apply takes what an entry did, from the table as it is after the entry, at this time of day. Between two calls no entry may be missing
// that it [Log.Needs].
func (l *Log) Apply(now time.Time, t Table, events []locktable.Event) {
	clock := t.Clock()
	l.calendar.note(clock, now)
	if !l.begun {
		l.begin(clock, t)
	}
	for i := range events {
		switch e := &events[i]; e.Kind {
		case locktable.HoldEnded:
			l.holds.add(e)
			if known := l.waits.use(e.Name); known != nil {
				known.value.advance(clock)
				known.value.held(e.Since, e.At)
			}
		case locktable.HoldBegan:
			if l.contended(e) {
				q := l.changed(e.Name, clock, t.Queued(e.Name))
				q.now().Granted++
				q.ended(e.Waited)
			}
		case locktable.WaitBegan:
			l.changed(e.Name, clock, t.Queued(e.Name))
		case locktable.WaitFailed:
			l.changed(e.Name, clock, t.Queued(e.Name)).ended(e.At - e.Since)
		default: // who holds the lock and who waits is the same
		}
	}
}

// changed notes that so many wait for a lock from now on.
func (l *Log) changed(name string, now time.Duration, waiting int) *queue {
	var q *queue
	if e := l.waits.use(name); e != nil {
		q = &e.value
		q.advance(now)
	} else {
		q = l.waits.add(name, now)
		l.remember(q, name)
	}
	q.waiting = waiting
	return q
}

// remember adds up the known holds of a lock.
func (l *Log) remember(q *queue, name string) {
	var known iter.Seq[*Hold]
	known, q.from = l.holds.of(name)
	for h := range known {
		q.held(h.Since, h.Ended)
	}
}

func (l *Log) begin(clock time.Duration, t Table) {
	l.begun, l.since = true, clock
	l.holds.init()
	l.holds.from = clock
	l.waits.init()
	l.all.at = clock
	l.all.holding, l.all.waiting = t.Totals()
	for name, waiting := range t.Queues() {
		l.changed(name, clock, waiting)
	}
}

// Holds returns the last holds of a lock that have ended, in this order, and from which cluster time on these are all.
func (l *Log) Holds(name string) (known []Hold, from time.Duration) {
	all, from := l.holds.of(name)
	for h := range all {
		known = append(known, *h)
	}
	return known, from
}

// Top returns the locks that cost the most waiting lately, at most so many, and how long that is: the Window, or less if the Log began later.
func (l *Log) Top(now time.Time, most int) (top []Waits, window time.Duration) {
	clock := l.calendar.clusterTime(now)
	return l.waits.top(clock, most), min(clock-l.since, Window)
}

// TimeOf returns the time of day at a cluster time.
func (l *Log) TimeOf(cluster time.Duration) time.Time { return l.calendar.timeOf(cluster) }
