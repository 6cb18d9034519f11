package locktable

import (
	"cmp"
	"slices"
	"strings"

	"github.com/lockd/lockd/session"
)

// Usage breaks down the memory usage reported by [Table.Size] by name prefix, session and host. It
// reads the Table incrementally, so that entries can be applied between calls:
//
//	u := NewUsage(hostOf)
//	for more := true; more; {
//		view(func(t *Table) { more = u.Read(t, 10_000) })
//	}
//
// Each record is counted as it is at the time it is read. For a large Table, Usage samples the
// records and extrapolates.
type Usage struct {
	lock         *lock  // last lock read
	token, pos   uint64 // last hold and last waiter read in that lock
	lockRead     bool   // the lock's own record has been read
	sessionIndex uint64 // index of the last session read; sessions follow the locks

	// One record is sampled per sampleInterval visited records.
	sampleInterval, numVisited int
	hostOf                     func(metadata []byte) string
	prefixes                   map[string]int
	sessions                   map[session.Ref]int
	hosts                      map[string]int
}

// maxSamples is the maximum number of sampled records. It is enough to measure a 1% share of the
// state with a relative error of about 5%.
const maxSamples = 1 << 15

// NewUsage returns an empty Usage. The function hostOf extracts the host name from the metadata of
// a session, hold or waiter, and returns "" if there is none.
func NewUsage(hostOf func(metadata []byte) string) *Usage {
	return &Usage{
		hostOf:   hostOf,
		prefixes: make(map[string]int),
		sessions: make(map[session.Ref]int),
		hosts:    make(map[string]int),
	}
}

// Read reads up to the given number of records, continuing after the previous call. It reports
// whether more records remain.
func (u *Usage) Read(t *Table, records int) (more bool) {
	startName := ""
	if u.sampleInterval == 0 {
		live, ended := t.sessions.Len()
		u.sampleInterval = 1 + (t.holds.count+t.sessions.queued+live+ended)/maxSamples
	} else if u.lock != nil {
		startName = u.lock.name
	}
	for l := range t.locks.catalog.allFrom(startName) {
		if l != u.lock {
			u.lock = l
			u.token = 0
			u.pos = 0
			u.lockRead = false
		}
		records = u.readLock(t, l, records)
		if records <= 0 {
			return true
		}
	}
	for index, s := range t.sessions.byIndex.allAfter(u.sessionIndex) {
		records--
		if records < 0 {
			return true
		}
		u.sessionIndex = index
		if u.sampleNext() {
			u.add(&s.row, s.session, s.session.Metadata())
		}
	}
	return false
}

// sampleNext reports whether the next record belongs to the sample. Measuring a record takes about
// ten times as long as skipping it.
func (u *Usage) sampleNext() bool {
	u.numVisited++
	return u.numVisited%u.sampleInterval == 0
}

// readLock reads up to the given number of unread records of a lock, and returns how many more
// records may be read. A hold or waiter with several names is attributed to its first name.
func (u *Usage) readLock(t *Table, l *lock, records int) (remaining int) {
	if l.expanded == nil {
		if l.soleHold.token > u.token {
			u.token = l.soleHold.token
			records--
			u.addHold(t, l, l.soleHold)
		}
		return records
	}
	if !u.lockRead {
		u.lockRead = true
		records--
		if u.sampleNext() {
			u.addLockRecord(l, &l.expanded.row, nil, nil)
		}
	}
	for token, h := range l.expanded.holders.allAfter(u.token) {
		if records <= 0 {
			return 0
		}
		u.token = token
		records--
		u.addHold(t, l, h)
	}
	for pos, w := range l.expanded.queue.allAfter(u.pos) {
		if records <= 0 {
			return 0
		}
		u.pos = pos
		records--
		if u.sampleNext() && w.locks[0] == l {
			u.addLockRecord(l, &w.row, w.session, w.metadata)
		}
	}
	return records
}

func (u *Usage) addHold(t *Table, l *lock, h *hold) {
	if !u.sampleNext() || h.lock != l {
		return
	}
	c, x := h.session, h.extras()
	if c == nil {
		c = t.sessions.At(x.acquirer)
	}
	u.addLockRecord(l, &h.row, c, x.metadata)
}

// addLockRecord attributes a record to the prefix of its lock, and to its session and host.
func (u *Usage) addLockRecord(l *lock, row *rowState, c *clientSession, metadata []byte) {
	u.prefixes[prefixOf(l.name)] += int(row.memory) * u.sampleInterval
	if len(metadata) == 0 && c != nil {
		metadata = c.Metadata()
	}
	u.add(row, c, metadata)
}

// add attributes a record to its session and host.
func (u *Usage) add(row *rowState, c *clientSession, metadata []byte) {
	bytes := int(row.memory) * u.sampleInterval
	if c != nil {
		u.sessions[c.Ref()] += bytes
	}
	if host := u.hostOf(metadata); host != "" {
		u.hosts[host] += bytes
	}
}

// prefixOf returns the name up to and including its first separator. If there is no separator, it
// returns the name without its numeric suffix.
func prefixOf(name string) string {
	if i := strings.IndexAny(name, "/:."); i >= 0 {
		return name[:i+1]
	}
	return strings.TrimRight(name, "0123456789-_")
}

// Prefixes returns up to limit name prefixes with the highest memory usage, in descending order,
// and the usage of each in bytes.
func (u *Usage) Prefixes(limit int) ([]string, []int) {
	return topConsumers(u.prefixes, limit, strings.Compare)
}

// Sessions is like [Usage.Prefixes] for sessions. The usage of a session includes the leases that
// it acquired.
func (u *Usage) Sessions(limit int) ([]session.Ref, []int) {
	return topConsumers(u.sessions, limit, byIndex)
}

// Hosts is like [Usage.Prefixes] for hosts. The usage of a host includes the leases of clients that
// have exited.
func (u *Usage) Hosts(limit int) ([]string, []int) {
	return topConsumers(u.hosts, limit, strings.Compare)
}

func byIndex(a, b session.Ref) int { return cmp.Compare(a.Index, b.Index) }

func topConsumers[K comparable](usage map[K]int, limit int, compare func(a, b K) int) (keys []K, bytes []int) {
	for k := range usage {
		keys = append(keys, k)
	}
	slices.SortFunc(keys, func(a, b K) int { return cmp.Or(cmp.Compare(usage[b], usage[a]), compare(a, b)) })
	keys = keys[:min(len(keys), limit)]
	for _, k := range keys {
		bytes = append(bytes, usage[k])
	}
	return keys, bytes
}
