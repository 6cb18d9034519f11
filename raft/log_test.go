package raft

import (
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// logModel is a naive model of raftLog: a list of terms and every state that the disk may be in.
type logModel struct {
	base  Position
	terms []Term // terms of the entries after base
	// disks holds the logs that a crash could leave: one for the last confirmed write and one for
	// each write issued since.
	disks []diskModel
	reset bool // a reset has not been issued yet
}

type diskModel struct {
	base  Position
	terms []Term
	reset bool // this state results from an unconfirmed reset
}

func (m *logModel) last() Index { return m.base.Index + Index(len(m.terms)) }

func (m *logModel) term(i Index) (Term, bool) {
	switch {
	case i == m.base.Index:
		return m.base.Term, true
	case i < m.base.Index || i > m.last():
		return 0, false
	}
	return m.terms[i-m.base.Index-1], true
}

// stable returns the index up to which every possible disk state matches the current log. Entries
// up to a base count as durable.
func (m *logModel) stable() Index {
	if m.reset || slices.ContainsFunc(m.disks, func(d diskModel) bool { return d.reset }) {
		return 0
	}
	s := m.last()
	for _, d := range m.disks {
		i := m.base.Index
		for i < s && i < d.base.Index+Index(len(d.terms)) &&
			(i+1 <= d.base.Index || d.terms[i-d.base.Index] == m.terms[i-m.base.Index]) {
			i++
		}
		s = min(s, i)
	}
	return s
}

// lastPossibleMatch is the linear-scan equivalent of raftLog.lastPossibleMatch.
func (m *logModel) lastPossibleMatch(p Position) Position {
	for i := min(p.Index, m.last()); i > m.base.Index; i-- {
		if t, _ := m.term(i); t <= p.Term {
			return Position{i, t}
		}
	}
	return m.base
}

// TestLogAgainstModel compares a raftLog with its model under random appends, truncations, resets,
// compactions, evictions and delayed writes. In particular, an entry that is overwritten and then
// restored must not be reported as durable too early.
func TestLogAgainstModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		base := Position{Index(rapid.Uint64Range(0, 3).Draw(t, "base")), 1}
		if base.Index == 0 {
			base.Term = 0
		}
		l := newLog(State{Base: SnapshotMeta{Position: base}, Last: base.Index})
		m := &logModel{base: base, disks: []diskModel{{base: base}}}
		d := &logDriver{l: &l, m: m}
		t.Repeat(map[string]func(*rapid.T){
			"append":   d.append,
			"truncate": d.truncate,
			"reset":    d.reset,
			"write":    d.write,
			"confirm":  d.confirm,
			"compact":  d.compact,
			"evict":    func(t *rapid.T) { l.evict(rapid.IntRange(0, 200).Draw(t, "bytes")) },
			"":         d.check,
		})
	})
}

type logDriver struct {
	l      *raftLog
	m      *logModel
	seq    uint64
	issued []uint64
}

func (d *logDriver) append(t *rapid.T) {
	last := d.l.lastPosition().Term
	pos := Position{d.m.last() + 1, max(last, 1) + Term(rapid.Uint64Range(0, 1).Draw(t, "rise"))}
	d.l.append(NewEntry(pos, KindCommand, nil))
	d.m.terms = append(slices.Clone(d.m.terms), pos.Term)
}

func (d *logDriver) truncate(t *rapid.T) {
	if len(d.m.terms) == 0 {
		t.Skip("nothing to truncate")
	}
	i := d.m.base.Index + 1 + Index(rapid.IntRange(0, len(d.m.terms)-1).Draw(t, "from"))
	d.l.truncateFrom(i)
	d.m.terms = slices.Clone(d.m.terms[:i-d.m.base.Index-1])
}

func (d *logDriver) reset(t *rapid.T) {
	p := Position{d.m.base.Index + Index(rapid.Uint64Range(1, 5).Draw(t, "ahead")), d.l.lastPosition().Term + 1}
	d.l.resetTo(p)
	d.m.base, d.m.terms, d.m.reset = p, nil, true
}

// write issues a Write and applies it to the disk model, as a Storage would.
func (d *logDriver) write(t *rapid.T) {
	if !d.l.hasPendingWrite() {
		t.Skip("nothing to write")
	}
	d.seq++
	w := Write{Seq: d.seq}
	if d.m.reset {
		w.Reset = SnapshotMeta{Position: d.l.base}
	}
	d.l.issueWrite(&w, 0)
	disk := d.m.disks[len(d.m.disks)-1]
	disk.reset = d.m.reset
	if w.Reset.Index > 0 {
		disk.base, disk.terms = w.Reset.Position, nil
	}
	if w.TruncateFrom > 0 {
		disk.terms = slices.Clone(disk.terms[:max(w.TruncateFrom, disk.base.Index+1)-disk.base.Index-1])
	}
	for _, e := range w.Entries {
		if e.Index() != disk.base.Index+Index(len(disk.terms))+1 {
			t.Fatalf("wrote entry %d directly after entry %d", e.Index(), disk.base.Index+Index(len(disk.terms)))
		}
		disk.terms = append(slices.Clone(disk.terms), e.Term())
	}
	d.m.disks, d.m.reset = append(d.m.disks, disk), false
	d.issued = append(d.issued, d.seq)
	if len(disk.terms) != len(d.m.terms) && disk.base == d.m.base || !d.diskMatchesLog(disk) {
		t.Fatalf("after write %d: disk has %v after %v, want %v after %v",
			d.seq, disk.terms, disk.base, d.m.terms, d.m.base)
	}
}

// diskMatchesLog reports whether disk ends with the whole log. The disk may have an earlier base.
func (d *logDriver) diskMatchesLog(disk diskModel) bool {
	compacted := d.m.base.Index - disk.base.Index
	return Index(len(disk.terms)) >= compacted && slices.Equal(disk.terms[compacted:], d.m.terms)
}

func (d *logDriver) confirm(t *rapid.T) {
	if len(d.issued) == 0 {
		t.Skip("no writes in flight")
	}
	n := rapid.IntRange(1, len(d.issued)).Draw(t, "writes")
	d.l.confirm(d.issued[n-1])
	d.issued = d.issued[n:]
	d.m.disks = slices.Clone(d.m.disks[n:])
	d.m.disks[0].reset = false
}

func (d *logDriver) compact(t *rapid.T) {
	stable := d.l.stable()
	if stable <= d.m.base.Index {
		t.Skip("nothing to compact")
	}
	i := d.m.base.Index + 1 + Index(rapid.Uint64Range(0, uint64(stable-d.m.base.Index-1)).Draw(t, "up to"))
	term, _ := d.m.term(i)
	d.l.compactTo(Position{i, term})
	d.m.terms = d.m.terms[i-d.m.base.Index:]
	d.m.base = Position{i, term}
}

func (d *logDriver) check(t *rapid.T) {
	if d.l.last != d.m.last() || d.l.base != d.m.base {
		t.Fatalf("log range = (%v, %d], want (%v, %d]", d.l.base, d.l.last, d.m.base, d.m.last())
	}
	for i := Index(0); i <= d.m.last()+2; i++ {
		got, ok := d.l.term(i)
		want, wantOK := d.m.term(i)
		if ok != wantOK || got != want {
			t.Fatalf("term(%d) = %d, %v; want %d, %v", i, got, ok, want, wantOK)
		}
		if d.l.contains(Position{i, want + 1}) || d.l.contains(Position{i, want}) != wantOK {
			t.Fatalf("contains disagrees with the model at entry %d", i)
		}
		for term := Term(0); term <= d.l.lastPosition().Term+1; term++ {
			p := Position{i, term}
			if i >= d.m.base.Index && d.l.lastPossibleMatch(p) != d.m.lastPossibleMatch(p) {
				t.Fatalf("lastPossibleMatch(%v) = %v, want %v", p, d.l.lastPossibleMatch(p), d.m.lastPossibleMatch(p))
			}
		}
	}
	if got, maxStable := d.l.stable(), d.m.stable(); got > maxStable {
		t.Fatalf("stable() = %d, but a crash could leave only %d entries", got, maxStable)
	}
	if got := d.l.stable(); len(d.issued) == 0 && !d.l.hasPendingWrite() && got != d.m.last() {
		t.Fatalf("with no pending writes, stable() = %d, want %d", got, d.m.last())
	}
	d.checkCache(t)
}

// checkCache verifies that all entries that are not durable are cached, and that the contents and
// size of the cache are correct.
func (d *logDriver) checkCache(t *rapid.T) {
	for i := d.m.base.Index + 1; i <= d.m.last(); i++ {
		entries := d.l.slice(i, d.m.last(), 1)
		if entries == nil {
			if i > d.m.stable() {
				t.Fatalf("entry %d is neither durable nor cached", i)
			}
			continue
		}
		if term, _ := d.m.term(i); len(entries) != 1 || entries[0].Position() != (Position{i, term}) {
			t.Fatalf("slice at index %d = %v, want only that entry", i, entries)
		}
	}
	size := 0
	for _, e := range d.l.cache {
		size += e.Size()
	}
	if size != d.l.cacheBytes {
		t.Fatalf("cacheBytes = %d, want %d", d.l.cacheBytes, size)
	}
}

// TestRestoredEntryIsNotDurableEarly writes the terms A, B and A at one index. Confirming the first
// write must not make the last one durable.
func TestRestoredEntryIsNotDurableEarly(t *testing.T) {
	l := newLog(State{})
	seq := uint64(0)
	overwrite := func(term Term) {
		if l.last >= 1 {
			l.truncateFrom(1)
		}
		l.append(NewEntry(Position{1, term}, KindNoop, nil))
		seq++
		w := Write{Seq: seq}
		l.issueWrite(&w, 0)
	}
	overwrite(2)
	overwrite(3)
	overwrite(2)
	for confirmed, want := range []Index{0, 0, 0, 1} {
		l.confirm(uint64(confirmed))
		if got := l.stable(); got != want {
			t.Errorf("after %d confirmed writes: stable() = %d, want %d", confirmed, got, want)
		}
	}
}

// TestSliceBounds checks that slice returns at least one entry and respects the size limit and the
// end of the log.
func TestSliceBounds(t *testing.T) {
	l := newLog(State{})
	for i := Index(1); i <= 5; i++ {
		l.append(NewEntry(Position{i, 1}, KindCommand, make([]byte, 100)))
	}
	size := 100 + EntryHeaderBytes
	for _, c := range []struct {
		lo, hi Index
		bytes  int
		want   int
	}{
		{1, 5, 0, 1},
		{1, 5, size, 1},
		{1, 5, 2*size - 1, 1},
		{1, 5, 2 * size, 2},
		{2, 3, 100 * size, 2},
		{4, 9, 100 * size, 2},
		{6, 9, 1, 0},
	} {
		if got := len(l.slice(c.lo, c.hi, c.bytes)); got != c.want {
			t.Errorf("slice(%d, %d, %d) returned %d entries, want %d", c.lo, c.hi, c.bytes, got, c.want)
		}
	}
}
