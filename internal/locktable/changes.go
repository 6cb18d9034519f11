package locktable

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/lockd/lockd/session"
)

// Limits at which a change set is full. They ensure that the set still fits into one transaction of
// the checkpoint store (about 1.2 MB) after one more entry of any size.
const (
	maxChangeSetRecords = 2000
	maxChangeSetBytes   = 500 << 10
)

// Record is one key-value pair of the state. Neither slice may be modified.
type Record struct {
	Key   []byte
	Value []byte // nil if the record was deleted
}

// Changes contains the records that changed between two log entries, with their values as of Index,
// and the metadata that must be written in the same transaction.
type Changes struct {
	// Index and Term identify the last entry that is included.
	Index, Term uint64
	// Meta is the value of the [MetaKey] record, which contains the clock and the counters. It must
	// be written with every change set.
	Meta    []byte
	Records []Record
	// Hash is the hash of the whole state at Index.
	Hash session.Hash
	// Count is the number of records in the whole state, excluding Meta.
	Count int
}

// row is the in-memory form of a record. It is a *holdings, *hold, *waiter, *expandedState,
// *tombstone, *revocation, *run, *ledger, *pool or *poolDefinition.
type row interface {
	state() *rowState
	exists() bool
	appendKey(b []byte) []byte
	appendValue(b []byte) []byte
	// size returns an upper bound on the encoded size of the record and an estimate of its memory
	// usage, both in bytes.
	size() (encoded, memory int)
}

// rowState is the change tracking state of one record.
type rowState struct {
	// hash is the record's contribution to changeTracker.sum. It is valid if hashed is set.
	hash      session.Hash
	hashed    bool
	dirty     bool // the record is in changeTracker.dirty
	hashStale bool // hash is outdated, and the record is in changeTracker.stale
	saved     bool // the record existed at the last Cut that included it
	memory    uint32
}

// changeTracker maintains the state hash, the memory usage and the set of changed records. Each
// node calls Cut and Hash at different times, so the tracker is not part of the replicated state
// and must not affect the result of a command.
//
// Records are hashed lazily by Cut and Hash. A hold that starts and ends between two calls is never
// hashed.
type changeTracker struct {
	sum     session.Hash
	count   int
	memory  int   // see Table.Size
	dirty   []row // records changed since the last Cut
	bytes   int   // approximate encoded size of the dirty records
	stale   []row // records changed since they were last hashed
	scratch []byte
}

func (c *changeTracker) touch(r row, size int) {
	s := r.state()
	if !s.hashStale {
		s.hashStale = true
		c.stale = append(c.stale, r)
	}
	if !s.dirty {
		s.dirty = true
		c.dirty = append(c.dirty, r)
		c.bytes += size
	}
}

// updateHash brings sum and count up to date.
func (c *changeTracker) updateHash() {
	for i, r := range c.stale {
		c.stale[i] = nil
		if s := r.state(); s.hashStale {
			encoded, _ := c.encode(r)
			c.rehash(s, encoded)
		}
	}
	c.stale = c.stale[:0]
}

// encode returns the key of a record followed by its value, or nil if the record does not exist.
// The result is valid until the next use of c.scratch.
func (c *changeTracker) encode(r row) (encoded []byte, keyLen int) {
	if !r.exists() {
		return nil, 0
	}
	key := r.appendKey(c.scratch[:0])
	c.scratch = r.appendValue(key)
	return c.scratch, len(key)
}

// rehash replaces the contribution of a record to sum and count, given the result of encode.
func (c *changeTracker) rehash(s *rowState, encoded []byte) {
	s.hashStale = false
	if s.hashed {
		c.sum = c.sum.Minus(s.hash)
		c.count--
	}
	s.hashed = encoded != nil
	if s.hashed {
		s.hash = session.Digest(encoded)
		c.sum = c.sum.Plus(s.hash)
		c.count++
	}
}

// cut returns the changed records, clears the dirty set and updates the hash. It omits records that
// were both created and deleted since the last call.
func (c *changeTracker) cut() []Record {
	numRecords := 0
	for _, r := range c.dirty {
		if r.exists() || r.state().saved {
			numRecords++
		}
	}
	records := make([]Record, 0, numRecords)
	for i, r := range c.dirty {
		c.dirty[i] = nil
		s := r.state()
		encoded, keyLen := c.encode(r)
		c.rehash(s, encoded)
		if encoded != nil {
			records = append(records, newRecord(encoded, keyLen))
		} else if s.saved {
			records = append(records, Record{Key: r.appendKey(nil)})
		}
		s.dirty, s.saved = false, encoded != nil
	}
	c.dirty, c.bytes = c.dirty[:0], 0
	c.updateHash()
	return records
}

// newRecord returns a Record with a copy of the result of changeTracker.encode.
func newRecord(encoded []byte, keyLen int) Record {
	b := bytes.Clone(encoded)
	return Record{Key: b[:keyLen:keyLen], Value: b[keyLen:]}
}

// Full reports whether the change set has reached its size limit. The caller should then call
// [Table.Cut] before it applies the next entry.
func (t *Table) Full() bool {
	return len(t.changes.dirty) >= maxChangeSetRecords || t.changes.bytes >= maxChangeSetBytes
}

// Cut returns the changes since the previous call, up to the last applied entry, and starts a new
// change set.
func (t *Table) Cut() Changes {
	records := t.changes.cut()
	return Changes{
		Index:   t.entry.index,
		Term:    t.entry.term,
		Meta:    t.appendMeta(nil),
		Records: records,
		Hash:    t.hash(),
		Count:   t.changes.count,
	}
}

// Hash returns the hash of the state at the last applied entry and the number of records in it. Its
// cost is proportional to the size of the records that changed since they were last hashed.
func (t *Table) Hash() (hash session.Hash, count int) {
	t.changes.updateHash()
	return t.hash(), t.changes.count
}

func (t *Table) hash() session.Hash {
	t.changes.scratch = t.appendMeta(append(t.changes.scratch[:0], MetaKey))
	return t.changes.sum.Plus(session.Digest(t.changes.scratch))
}

// touch marks a record as changed and charges it to the entry's budget. Every call is charged, even
// if the record is already dirty, because the budget must not depend on when a node last called
// Cut.
func (t *Table) touch(r row) {
	size, memory := r.size()
	t.changes.setMemory(r, memory)
	t.changes.touch(r, size)
	t.budget.chargeRecord(size)
}

// addDirtyBytes accounts for the growth of a record that may already be dirty, so that Full does
// not underestimate the size of the change set.
func (t *Table) addDirtyBytes(bytes int) { t.changes.bytes += bytes }

// A record key consists of one of these bytes, followed by the ID of the record. MetaKey is the key
// of the record in [Changes.Meta] and has no ID.
const (
	MetaKey      byte = 'm'
	keySession   byte = 's' // index of the entry that opened the session
	keyHold      byte = 'h' // token
	keyWait      byte = 'w' // session index and sequence number
	keyLock      byte = 'l' // lock name
	keyTombstone byte = 'e' // lock name

	keyRevocation byte = 'r' // index of the entry that ended the hold
	keyRun        byte = 'o' // lock name
	keyLedger     byte = 'p' // lock name

	keyPool           byte = 'q' // pool name
	keyPoolDefinition byte = 'd' // pool name
)

func appendKey64(b []byte, kind byte, v uint64) []byte {
	return binary.BigEndian.AppendUint64(append(b, kind), v)
}

// All returns every record of the state, sorted by key. It provides the contents of a new
// checkpoint.
func (t *Table) All() Changes {
	t.changes.updateHash()
	all := Changes{Index: t.entry.index, Term: t.entry.term, Meta: t.appendMeta(nil)}
	all.Hash, all.Count = t.hash(), t.changes.count
	add := func(r row) { all.Records = append(all.Records, newRecord(t.changes.encode(r))) }
	for c := range t.sessions.All() {
		add(&c.Held)
		for h := c.Held.firstHold; h != nil; h = h.next {
			add(h)
		}
		for w := c.Held.firstWaiter; w != nil; w = w.next {
			add(w)
		}
	}
	for _, d := range t.deadlines {
		if d.hold != nil {
			add(d.hold)
		}
	}
	var states []*expandedState
	for _, l := range t.locks.byName {
		if l.expanded != nil {
			states = append(states, l.expanded)
		}
	}
	slices.SortFunc(states, func(a, b *expandedState) int { return strings.Compare(a.lock.name, b.lock.name) })
	for _, s := range states {
		add(s)
	}
	for r := range t.sessions.revocations.all {
		add(r)
	}
	for m := range t.tombstones.order.all {
		add(m)
	}
	for i := range t.runs.order {
		for r := range t.runs.order[i].all {
			add(r)
		}
	}
	for r := range t.runs.declared.all {
		add(r)
	}
	for _, g := range t.ledgers.sorted() {
		add(g)
	}
	for _, p := range t.pools.sorted() {
		add(p)
		add(&p.def)
	}
	slices.SortFunc(all.Records, func(a, b Record) int { return bytes.Compare(a.Key, b.Key) })
	return all
}
