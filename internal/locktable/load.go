package locktable

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/session"
)

// ErrCorrupt is returned by a [Loader] if the records do not form a valid state.
var ErrCorrupt = errors.New("corrupt lock table")

// Loader builds a Table from the records of a checkpoint or snapshot. The records can be added in
// any order.
type Loader struct {
	table   *Table
	holds   []loadedHold
	waiters []loadedWaiter

	revocations []*revocation
	pools       map[string]*pool
}

// loadedHold is a decoded hold whose session and lock names have not been resolved yet.
type loadedHold struct {
	*hold
	sessionIndex uint64
	names        []string
}

type loadedWaiter struct {
	*waiter
	sessionIndex uint64
	names        []string
}

// NewLoader returns a Loader for the checkpoint with the given index, term and meta record.
func NewLoader(index, term uint64, meta []byte) (*Loader, error) {
	t := NewTable()
	t.entry.advance(index, term)
	if err := t.readMeta(meta); err != nil {
		return nil, err
	}
	t.now = t.clock
	t.sessions.LoadEndAll(t.issuer.incarnationEnd)
	return &Loader{table: t, pools: make(map[string]*pool)}, nil
}

// Incarnation returns the incarnation ID of the cluster that wrote the checkpoint. The ID is part
// of the meta record, so it is available before any record is added.
func (l *Loader) Incarnation() [16]byte {
	id, _ := l.table.Incarnation()
	return id
}

// Expect preallocates memory for the given number of records. The number may be untrusted, so the
// allocation is capped.
func (l *Loader) Expect(records int) {
	const maxPrealloc = 1 << 20
	records = min(records, maxPrealloc)
	l.holds = slices.Grow(l.holds, records)
	l.table.locks.reserve(records)
}

// Add adds a record. It does not retain r.Key or r.Value.
func (l *Loader) Add(r Record) error {
	row, err := l.read(r)
	if err != nil {
		return fmt.Errorf("%w: record %q: %w", ErrCorrupt, r.Key, err)
	}
	t := l.table
	t.changes.scratch = append(append(t.changes.scratch[:0], r.Key...), r.Value...)
	s := row.state()
	s.hash = session.Digest(t.changes.scratch)
	s.hashed = true
	s.saved = true
	t.changes.sum = t.changes.sum.Plus(s.hash)
	t.changes.count++
	// The size of a hold or waiter depends on its locks, which Done resolves.
	if r.Key[0] != keyHold && r.Key[0] != keyWait {
		t.changes.updateMemory(row)
	}
	return nil
}

func (l *Loader) read(r Record) (row, error) {
	if len(r.Key) == 0 {
		return nil, session.ErrShort
	}
	key, c := r.Key[1:], session.NewCursor(r.Value)
	switch r.Key[0] {
	case keySession:
		return l.readSession(key, r.Value)
	case keyHold:
		return l.readPoolHold(key, c)
	case keyWait:
		return l.readWaiter(key, c)
	case keyLock:
		return l.readLock(string(key), c)
	case keyRevocation:
		return l.readRevocation(key, c)
	case keyRun:
		return l.readRun(string(key), c)
	case keyLedger:
		return l.readLedger(string(key), c)
	case keyPool:
		return l.readPool(string(key), c)
	case keyPoolDefinition:
		return l.readPoolDefinition(string(key), c)
	case keyTombstone:
		return l.readTombstone(string(key), c)
	}
	return nil, session.ErrRange
}

func parseKey(key []byte, n ...*uint64) error {
	if len(key) != 8*len(n) {
		return session.ErrShort
	}
	for i := range n {
		*n[i] = binary.BigEndian.Uint64(key[8*i:])
	}
	return nil
}

func readRecordVersion(c *session.Cursor) error {
	if v := c.Byte(); v != recordVersion && !c.Failed() {
		return fmt.Errorf("unknown record version %d", v)
	}
	return nil
}

func (l *Loader) readSession(key, value []byte) (row, error) {
	var index uint64
	if err := parseKey(key, &index); err != nil {
		return nil, err
	}
	var liveness locktypes.LivenessState
	if len(value) > 1 && value[0] == sessionWithLiveness {
		liveness, value = locktypes.LivenessState(value[1]), value[2:]
	}
	name := ""
	if len(value) > 0 && value[0] == sessionWithAccount {
		c := session.NewCursor(value[1:])
		name = string(c.Bytes(maxAccountLen))
		if name == "" {
			return nil, session.ErrRange
		}
		value = value[1+len(session.AppendBytes(nil, name)):]
	}
	s, err := l.table.sessions.LoadRecord(index, value)
	if err != nil {
		return nil, err
	}
	if name != "" {
		s.Held.account = l.table.accountByName(name)
		if s.Alive() {
			l.table.addUsage(s.Held.account, 1, 0, 0)
		}
	}
	if EndReason(s.End().How) > Forgotten || liveness > locktypes.Disconnected {
		return nil, session.ErrRange
	}
	s.Held.session, s.Held.liveness = s, liveness
	return &s.Held, nil
}

// readEndReason decodes an end reason that was encoded as one byte.
func readEndReason(c *session.Cursor) EndReason { return EndReason(c.Uint(uint64(Forgotten))) }

func readNames(c *session.Cursor) []string {
	n := int(c.Uint(MaxNames))
	names := make([]string, 0, n)
	for range n {
		names = append(names, string(c.Bytes(MaxNameLen)))
	}
	return names
}

// readOwnLimit reads the version and the own limit at the start of a record, if that is its
// version. Otherwise it reads nothing and returns 0.
func readOwnLimit(c *session.Cursor, version byte) uint32 {
	rest := *c
	if rest.Byte() != version {
		return 0
	}
	limit := uint32(rest.Uint(MaxSlots))
	if limit != 0 { // The caller rejects the version of a record without a valid limit.
		*c = rest
	}
	return limit
}

// readAnyHold reads a hold record, including the prefixes holdWithClaim, holdWithLimit and
// holdWithWorkEnd.
func (l *Loader) readAnyHold(key []byte, c session.Cursor) (*hold, error) {
	claim := readClaim(&c, holdWithClaim)
	limit, read := readOwnLimit(&c, holdWithLimit), l.readHold
	if rest := c; rest.Byte() == holdWithWorkEnd {
		c, read = rest, l.readHoldWithWorkEnd
	}
	h, err := read(key, c)
	if err != nil || (limit == 0 && claim == nil) {
		return h, err
	}
	if (limit != 0 && h.mode != Slot) || h.extra == nil {
		return nil, session.ErrRange
	}
	d := h.mutableDetails()
	d.limit, d.claim = limit, claim
	return h, nil
}

func (l *Loader) readHold(key []byte, c session.Cursor) (*hold, error) {
	h := &hold{}
	if err := parseKey(key, &h.token); err != nil {
		return nil, err
	}
	v := c.Byte()
	isKey := v == holdAsKey || v == holdWithRevision
	var revision *keyRevision
	if v == holdWithRevision {
		revision = &keyRevision{id: c.Uint64(), minExpiry: c.Duration(), acquiredAt: c.Duration()}
	}
	retryFailed := v == holdWithRetry
	if isKey || retryFailed {
		v = c.Byte()
	}
	if v < recordVersion || v > holdWithOperator {
		return nil, fmt.Errorf("unknown record version %d", v)
	}
	loaded := loadedHold{hold: h}
	h.mode, h.index = Mode(c.Byte()), c.Uint64()
	loaded.sessionIndex = c.Uint64()
	h.owner = c.Uint64()
	h.since = c.Duration()
	h.levels = uint32(c.Uint(math.MaxUint32))
	loaded.names = readNames(&c)
	if c.Bool() {
		x := &holdExtra{isKey: isKey, revision: revision, delay: c.Duration()}
		c.Fixed(x.leaseID[:])
		x.ttl = c.Duration()
		x.expiresAt = c.Duration()
		x.takenFrom = c.Uint64()
		x.endReason = readEndReason(&c)
		x.value, x.metadata = bytes.Clone(c.Bytes(MaxValueLen)), bytes.Clone(c.Bytes(session.MaxMetadata))
		if v >= holdWithAcquirer {
			x.acquirer = c.Uint64()
		}
		h.extra = x
	}
	if v >= holdWithDetails {
		h.slot = uint32(c.Uint(maxSlotNumber))
		s := readHoldDetails(&c)
		if !s.isZero() && h.extra != nil {
			h.extra.details = s
		}
		if n := h.slotCount() * len(loaded.names); (h.slot == 0 && s.slots != nil) ||
			(h.slot != 0 && max(len(s.slots), 1) != n) || slices.Contains(s.slots, 0) {
			return nil, session.ErrRange
		}
	}
	if v >= holdWithAccount {
		if err := l.readHoldTail(h, v, &c); err != nil {
			return nil, err
		}
	}
	if err := c.Close(); err != nil {
		return nil, err
	}
	needsSession := h.extra == nil || (h.extra.ttl == 0 && h.extra.endReason == NotEnded)
	if len(loaded.names) == 0 || needsSession != (loaded.sessionIndex != 0) {
		return nil, session.ErrRange
	}
	if isKey && (h.extras().ttl == 0 || h.mode != Exclusive || len(loaded.names) != 1) {
		return nil, session.ErrRange
	}
	if retryFailed {
		if h.details().minHoldEnd == 0 {
			return nil, session.ErrRange
		}
		h.extra.details.retryFailed = true
	}
	l.holds = append(l.holds, loaded)
	return h, nil
}

// readHoldTail reads the account, the minimum hold time and the operator's account at the end of a
// hold record of version v.
func (l *Loader) readHoldTail(h *hold, v byte, c *session.Cursor) error {
	if h.extra == nil || h.extra.endReason != NotEnded {
		return session.ErrRange
	}
	isLease := h.extra.ttl != 0
	if name := string(c.Bytes(maxAccountLen)); name != "" || v == holdWithAccount {
		if name == "" || !isLease {
			return session.ErrRange
		}
		h.extra.account = l.table.accountByName(name)
		l.table.addUsage(h.extra.account, 0, 1, 0)
	}
	if v < holdWithMinHold {
		return nil
	}
	s := h.mutableDetails()
	s.minHoldEnd, s.retainedReason = c.Duration(), readEndReason(c)
	if (v == holdWithMinHold || s.hasMinHold()) && (isLease != h.isRetained() || isLease != (s.minHoldEnd == 0)) {
		return session.ErrRange
	}
	if v >= holdWithOperator {
		operator := string(c.Bytes(maxAccountLen))
		if operator == "" || s.breakMark == nil {
			return session.ErrRange
		}
		s.breakMark.Account = operator
	}
	return nil
}

// maxSlotNumber is the highest possible slot number. It exceeds MaxSlots because a request for more
// slots than the limit can still be granted.
const maxSlotNumber = MaxSlots + MaxRequestSlots

func readHoldDetails(c *session.Cursor) *holdDetails {
	s := &holdDetails{count: uint32(c.Uint(MaxSlots))}
	for range c.Uint(MaxSlots * MaxNames) {
		if c.Failed() {
			break
		}
		s.slots = append(s.slots, uint32(c.Uint(maxSlotNumber)))
	}
	s.parent = c.Uint64()
	s.successor = c.Uint64()
	s.successorSeq = c.Uint64()
	if c.Bool() {
		s.breakMark = &BreakMark{
			By:     string(c.Bytes(MaxOperatorLen)),
			Reason: string(c.Bytes(MaxReasonLen)),
			Grace:  c.Duration(),
			At:     c.Duration(),
		}
	}
	return s
}

func (l *Loader) readWaiter(key []byte, c session.Cursor) (row, error) {
	w := &waiter{}
	loaded := loadedWaiter{waiter: w}
	if err := parseKey(key, &loaded.sessionIndex, &w.seq); err != nil {
		return nil, err
	}
	var x waiterExtra
	if rest := c; rest.Byte() == waiterWithMember {
		x.member, x.movesOnly = rest.Uint64(), rest.Bool()
		c = rest
	}
	x.claim = readClaim(&c, waiterWithClaim)
	if x.claim != nil {
		x.recheckAt = c.Duration()
	}
	x.limit = readOwnLimit(&c, waiterWithLimit)
	v := c.Byte()
	if v < recordVersion || v > waiterWithRetry {
		return nil, fmt.Errorf("unknown record version %d", v)
	}
	index := c.Uint64()
	priority := uint8(0)
	if finished := c.Bool(); finished {
		w.outcome = readOutcome(&c)
	} else {
		w.mode, w.owner = Mode(c.Byte()), c.Uint64()
		w.since = c.Duration()
		w.timeoutAt = c.Duration()
		w.delay = c.Duration()
		c.Fixed(x.leaseID[:])
		x.ttl = c.Duration()
		w.value, w.metadata = bytes.Clone(c.Bytes(MaxValueLen)), bytes.Clone(c.Bytes(session.MaxMetadata))
		loaded.names = readNames(&c)
		if len(loaded.names) == 0 && !c.Failed() {
			return nil, session.ErrRange
		}
		if v >= waiterWithOptions {
			priority = uint8(c.Uint(MaxPriority))
			w.count = uint32(c.Uint(MaxSlots))
			x.parent = c.Uint64()
		}
		if v >= waiterWithMinHold {
			x.minHold, x.retryFailed = c.Duration(), v == waiterWithRetry
			if x.ttl != 0 || (x.retryFailed && len(loaded.names) > 1) {
				return nil, session.ErrRange
			}
		}
	}
	if err := c.Close(); err != nil {
		return nil, err
	}
	if (x.limit != 0 && w.mode != Slot) || (x.recheckAt != 0 && !x.claim.hasPeriod()) {
		return nil, session.ErrRange
	}
	w.pos, w.extra = makePosition(priority, index), newWaiterExtra(x)
	l.waiters = append(l.waiters, loaded)
	return w, nil
}

func (l *Loader) readLock(name string, c session.Cursor) (row, error) {
	var scanFrom position
	var skipBefore uint64
	v := c.Byte()
	if v == lockWithSkipped {
		skipBefore, v = c.Uint64(), c.Byte()
	}
	switch v {
	case recordVersion:
	case lockWithScanFrom, lockWithFixed, lockWithFixedUntilIdle:
		scanFrom = decodePosition(c.Uint64())
	default:
		return nil, fmt.Errorf("unknown record version %d", v)
	}
	k := &lock{
		name:           name,
		limit:          uint32(c.Uint(MaxSlots)),
		fixed:          v == lockWithFixed,
		fixedUntilIdle: v == lockWithFixedUntilIdle,
	}
	k.expanded = &expandedState{
		lock:        k,
		floor:       c.Uint64(),
		newestToken: c.Uint64(),
		scanFrom:    scanFrom,
		skipBefore:  skipBefore,
	}
	last, err := readLastEnd(&c)
	if err != nil {
		return nil, err
	}
	k.expanded.lastEnd, k.expanded.deferredKey = last, c.Uint64()
	if err := c.Close(); err != nil {
		return nil, err
	}
	if l.table.locks.byName[name] != nil {
		return nil, session.ErrRange
	}
	l.table.locks.load(k)
	return k.expanded, nil
}

func (l *Loader) readTombstone(name string, c session.Cursor) (row, error) {
	if err := readRecordVersion(&c); err != nil {
		return nil, err
	}
	last, err := readLastEnd(&c)
	if err != nil {
		return nil, err
	}
	m := &tombstone{name: name, lastEnd: last, key: c.Uint64()}
	if err := c.Close(); err != nil {
		return nil, err
	}
	if l.table.tombstones.byName[name] != nil {
		return nil, session.ErrRange
	}
	l.table.tombstones.byName[name] = m
	return m, nil
}

// Done returns the loaded Table. It returns an error if the hash or the number of records differs
// from the given values, which the checkpoint provides.
func (l *Loader) Done(hash session.Hash, count int) (*Table, error) {
	t := l.table
	t.sessions.LoadDone()
	if got, n := t.Hash(); got != hash || n != count {
		return nil, fmt.Errorf("%w: got hash %s with %d records, expected %s with %d", ErrCorrupt, got, n, hash, count)
	}
	if err := l.attachPools(); err != nil {
		return nil, err
	}
	slices.SortFunc(l.holds, func(a, b loadedHold) int { return cmp.Compare(a.token, b.token) })
	for _, h := range l.holds {
		if err := l.attachHold(h); err != nil {
			return nil, fmt.Errorf("%w: hold %d: %w", ErrCorrupt, h.token, err)
		}
	}
	slices.SortFunc(l.waiters, func(a, b loadedWaiter) int { return cmp.Compare(a.index(), b.index()) })
	for _, w := range l.waiters {
		if err := l.attachWaiter(w); err != nil {
			return nil, fmt.Errorf("%w: wait %d of session %d: %w", ErrCorrupt, w.seq, w.sessionIndex, err)
		}
	}
	if err := l.attachRevocations(); err != nil {
		return nil, err
	}
	return t, l.finish()
}

var (
	errNoSession = errors.New("missing session record")
	errNoLock    = errors.New("missing lock record")
)

func (l *Loader) attachHold(loaded loadedHold) error {
	h, t := loaded.hold, l.table
	if loaded.sessionIndex != 0 {
		h.session = t.sessions.At(loaded.sessionIndex)
		if h.session == nil {
			return errNoSession
		}
		t.linkHold(h)
		t.holds.indexBroken(h)
	} else {
		t.setHoldDeadline(h, h.extra.expiresAt)
		t.holds.indexTakeover(h)
		t.holds.countKey(h, 1)
		if c := t.sessions.At(h.extra.acquirer); c != nil {
			c.Held.leases++
		}
	}
	for i, name := range loaded.names {
		k := t.locks.byName[name]
		if k == nil {
			k = &lock{name: name}
			t.locks.load(k)
		}
		if k.expanded == nil && (k.soleHold != nil || h.mode != Exclusive) {
			return errNoLock
		}
		if i == 0 {
			h.lock = k
		} else if h.extra == nil {
			return session.ErrRange
		} else {
			h.extra.otherLocks = append(h.extra.otherLocks, k)
		}
		k.add(h)
	}
	t.holds.leaseIDs.add(h, 1)
	t.changes.updateMemory(h)
	t.holds.count++
	return t.attachPoolHold(h)
}

func (l *Loader) attachWaiter(loaded loadedWaiter) error {
	w := loaded.waiter
	w.session = l.table.sessions.At(loaded.sessionIndex)
	if w.session == nil {
		return errNoSession
	}
	w.session.Held.linkWaiter(w)
	defer l.table.changes.updateMemory(w)
	if w.outcome.Code != 0 {
		return nil
	}
	for _, name := range loaded.names {
		k := l.table.locks.byName[name]
		if k == nil || k.expanded == nil {
			return errNoLock
		}
		if token := w.extras().member; token != 0 && (k.asPool() == nil || k.asPool().member(token) == nil) {
			return errNoPool
		}
		w.locks = append(w.locks, k)
	}
	for _, k := range w.locks { // enqueue requires the complete list of locks.
		k.expanded.enqueue(w)
	}
	l.table.sessions.addQueued(w, 1)
	l.table.addSessionUsage(w.session, 0, 1)
	l.table.holds.addWaiter(w)
	l.table.setWaiterDeadline(w)
	return nil
}

// finish builds the ordered indexes of the table.
func (l *Loader) finish() error {
	t := l.table
	t.sessions.buildOrder()
	locks := t.locks.buildCatalog()
	var deferred []*expandedState
	for _, k := range locks {
		if k.expanded != nil && (k.expanded.deferredKey != 0 || k.isEmpty()) {
			deferred = append(deferred, k.expanded)
		}
	}
	slices.SortFunc(deferred, func(a, b *expandedState) int {
		return cmp.Or(cmp.Compare(a.deferredKey, b.deferredKey), strings.Compare(a.lock.name, b.lock.name))
	})
	for _, s := range deferred {
		if s.lock.isEmpty() {
			return fmt.Errorf("%w: lock %q has no holders or waiters", ErrCorrupt, s.lock.name)
		}
		t.scans.deferred.push(s.deferredKey, s)
	}
	for _, p := range t.pools.sorted() {
		t.indexPool(p, itemLocks(p.lock.name, &p.def.PoolConfig))
	}
	t.runs.buildOrder()
	sortedTombstones := make([]*tombstone, 0, len(t.tombstones.byName))
	for _, m := range t.tombstones.byName {
		sortedTombstones = append(sortedTombstones, m)
	}
	slices.SortFunc(sortedTombstones, func(a, b *tombstone) int { return cmp.Compare(a.key, b.key) })
	for _, m := range sortedTombstones {
		t.tombstones.order.push(m.key, m)
	}
	return nil
}
