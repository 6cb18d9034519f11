package historystore

import (
	"slices"
	"sort"
	"time"
)

const (
	maxEpochs = 1024
	// minPause is the increase in lag that starts a new epoch within a term. The cause is a stalled
	// leader or a step of the wall clock.
	minPause = time.Second
	// minCorrection is the decrease in lag below which an epoch is not updated. It limits how often
	// the clock file is rewritten.
	minCorrection = time.Millisecond
)

// An epoch is a range of cluster time with a constant lag behind wall-clock time. It lasts until
// the start of the next epoch.
type epoch struct {
	term  uint64        // 0 for a range of entries that the node skipped
	start time.Duration // cluster time
	lag   int64         // Unix nanoseconds minus cluster time; 0 until the epoch has an event
	exact bool          // if false, lag is only an upper bound
}

// includes reports whether the entry at p belongs to e, which must be the last epoch. Cluster time
// can pause, so the entry may have the last cluster time of the previous epoch.
func (e *epoch) includes(p Position) bool { return p.Term == e.term && p.Clock >= e.start-1 }

// clockMap converts cluster time to wall-clock time.
type clockMap struct {
	epochs []epoch
	latest time.Duration // cluster time of the last entry
	dirty  bool          // epochs has changed since it was saved
}

// advance accounts for an entry. If skipped is true, the entries before it were not seen.
func (c *clockMap) advance(p Position, skipped bool) {
	if n := len(c.epochs); n == 0 || p.Term > c.epochs[n-1].term {
		start := c.latest + 1
		if skipped && p.Clock > c.latest {
			c.add(epoch{start: start})
			start = p.Clock
		}
		c.add(epoch{term: p.Term, start: start})
	}
	c.latest = max(c.latest, p.Clock)
}

func (c *clockMap) add(e epoch) {
	for len(c.epochs) > 0 && c.epochs[len(c.epochs)-1].start >= e.start {
		c.epochs = c.epochs[:len(c.epochs)-1]
	}
	if len(c.epochs) == maxEpochs {
		c.epochs = slices.Delete(c.epochs, 0, 1)
	}
	c.epochs, c.dirty = append(c.epochs, e), true
}

// observe measures the lag on an entry that was applied or skipped at now, in Unix nanoseconds. If
// the entry is known to be recent, notBefore is a lower bound on the time of its commit. Otherwise
// it is 0. The cluster time of the previous entry is previous.
//
// Every measurement is an upper bound, and even a recent entry can be seconds late. An epoch
// therefore keeps its smallest measurement.
func (c *clockMap) observe(p Position, previous time.Duration, now, notBefore int64) {
	e := &c.epochs[len(c.epochs)-1]
	if !e.includes(p) {
		return // a replayed entry
	}
	switch lag := now - int64(p.Clock); {
	case e.lag == 0 || lag < e.lag-int64(minCorrection):
		e.lag = lag
		e.exact = e.exact || notBefore != 0
		c.dirty = true
		// A late entry can look like a pause. Remove the epoch that it started.
		if n := len(c.epochs); n > 1 {
			if prev := &c.epochs[n-2]; prev.term == e.term && time.Duration(lag-prev.lag).Abs() < minPause {
				prev.exact, c.epochs = true, c.epochs[:n-1]
			}
		}
	case notBefore-int64(p.Clock)-e.lag >= int64(minPause):
		c.add(epoch{term: p.Term, start: min(previous, p.Clock) + 1, lag: lag, exact: true})
	case !e.exact && notBefore != 0:
		e.lag = min(e.lag, lag)
		e.exact = true
		c.dirty = true
	}
}

// correctLatest measures the lag on a later snapshot, which is at p and was installed at now. It
// returns the resulting upper bound on the time of the last entry, or 0 if there is none.
func (c *clockMap) correctLatest(p Position, now int64) int64 {
	if len(c.epochs) == 0 {
		return 0
	}
	c.observe(p, p.Clock, now, 0)
	at, _ := c.timeOf(c.latest)
	return min(at, now-int64(p.Clock-c.latest)) // observe ignores a snapshot of a later term
}

// timeOf returns the Unix nanoseconds that correspond to a cluster time. If exact is false, the
// result is an upper bound, or 0 if there is none.
func (c *clockMap) timeOf(cluster time.Duration) (unixNano int64, exact bool) {
	i := sort.Search(len(c.epochs), func(i int) bool { return c.epochs[i].start > cluster }) - 1
	// The last entry of a snapshot can have the cluster time of an entry from an earlier term.
	isAmbiguous := i > 0 && c.epochs[i-1].term == 0 && cluster == c.epochs[i].start
	// The lag only grows, so the lag of a later epoch is an upper bound.
	for j := max(i, 0); j < len(c.epochs); j++ {
		if e := &c.epochs[j]; e.lag != 0 {
			return int64(cluster) + e.lag, e.exact && j == i && !isAmbiguous
		}
	}
	return 0, false
}

// timeAt is like timeOf for an event of the current entry, which is at p. If two epochs share the
// event's cluster time, it uses the later one, whereas timeOf uses the earlier one.
func (c *clockMap) timeAt(p Position, cluster time.Duration) (unixNano int64, exact bool) {
	if e := &c.epochs[len(c.epochs)-1]; cluster == p.Clock && cluster < e.start && e.includes(p) && e.lag != 0 {
		return int64(cluster) + e.lag, e.exact
	}
	return c.timeOf(cluster)
}

func appendEpochs(b []byte, epochs []epoch) []byte {
	for _, e := range epochs {
		var exact uint64
		if e.exact {
			exact = 1
		}
		b = appendInt64(appendUvarints(b, e.term, uint64(e.start), exact), e.lag)
	}
	return b
}

// decodeEpochs returns the epochs in data, or nil if data is invalid.
func decodeEpochs(data []byte) (epochs []epoch) {
	d := decoder{data: data}
	for len(d.data) > 0 {
		epochs = append(epochs, epoch{term: d.uvarint(), start: d.duration(), exact: d.uvarint() == 1, lag: d.int64()})
		if d.failed || len(epochs) > maxEpochs {
			return nil
		}
	}
	return epochs
}
