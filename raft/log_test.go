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

// stableIndex returns the index up to which every possible disk state matches the current log.
// Entries that a disk state has compacted count as durable.
func (m *logModel) stableIndex() Index {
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
		d := &logDriver{log: &l, model: m}
		t.Repeat(map[string]func(*rapid.T){
			"append":   d.append,
			"truncate": d.truncate,
			"reset":    d.reset,
			"write":    d.write,
			"confirm":  d.confirm,
			"compact":  d.compact,
			"evict": func(t *rapid.T) {
				l.evict(rapid.IntRange(0, 200).Draw(t, "bytes"), rapid.IntRange(1, 20).Draw(t, "entries"))
			},
			"": d.check,
		})
	})
}

type logDriver struct {
	log        *raftLog
	model      *logModel
	seq        uint64
	issuedSeqs []uint64
}

func (d *logDriver) append(t *rapid.T) {
	last := d.log.lastPosition().Term
	pos := Position{d.model.last() + 1, max(last, 1) + Term(rapid.Uint64Range(0, 1).Draw(t, "rise"))}
	d.log.append(NewEntry(pos, KindCommand, nil))
	d.model.terms = append(slices.Clone(d.model.terms), pos.Term)
}

func (d *logDriver) truncate(t *rapid.T) {
	if len(d.model.terms) == 0 {
		t.Skip("nothing to truncate")
	}
	i := d.model.base.Index + 1 + Index(rapid.IntRange(0, len(d.model.terms)-1).Draw(t, "from"))
	d.log.truncateFrom(i)
	d.model.terms = slices.Clone(d.model.terms[:i-d.model.base.Index-1])
}

func (d *logDriver) reset(t *rapid.T) {
	p := Position{d.model.base.Index + Index(rapid.Uint64Range(1, 5).Draw(t, "ahead")), d.log.lastPosition().Term + 1}
	d.log.resetTo(p)
	d.model.base, d.model.terms, d.model.reset = p, nil, true
}

// write issues a Write and applies it to the disk model, as a Storage would.
func (d *logDriver) write(t *rapid.T) {
	if !d.log.hasPendingWrite() {
		t.Skip("nothing to write")
	}
	d.seq++
	w := Write{Seq: d.seq}
	if d.model.reset {
		w.Reset = SnapshotMeta{Position: d.log.base}
	}
	d.log.issueWrite(&w, 0)
	disk := d.model.disks[len(d.model.disks)-1]
	disk.reset = d.model.reset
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
	d.model.disks, d.model.reset = append(d.model.disks, disk), false
	d.issuedSeqs = append(d.issuedSeqs, d.seq)
	if len(disk.terms) != len(d.model.terms) && disk.base == d.model.base || !d.diskMatchesLog(disk) {
		t.Fatalf("after write %d: disk has %v after %v, want %v after %v",
			d.seq, disk.terms, disk.base, d.model.terms, d.model.base)
	}
}

// diskMatchesLog reports whether disk ends with the whole log. The disk may have an earlier base.
func (d *logDriver) diskMatchesLog(disk diskModel) bool {
	compacted := d.model.base.Index - disk.base.Index
	return Index(len(disk.terms)) >= compacted && slices.Equal(disk.terms[compacted:], d.model.terms)
}

func (d *logDriver) confirm(t *rapid.T) {
	if len(d.issuedSeqs) == 0 {
		t.Skip("no writes in flight")
	}
	n := rapid.IntRange(1, len(d.issuedSeqs)).Draw(t, "writes")
	d.log.confirm(d.issuedSeqs[n-1])
	d.issuedSeqs = d.issuedSeqs[n:]
	d.model.disks = slices.Clone(d.model.disks[n:])
	d.model.disks[0].reset = false
}

func (d *logDriver) compact(t *rapid.T) {
	stable := d.log.stableIndex()
	if stable <= d.model.base.Index {
		t.Skip("nothing to compact")
	}
	i := d.model.base.Index + 1 + Index(rapid.Uint64Range(0, uint64(stable-d.model.base.Index-1)).Draw(t, "up to"))
	term, _ := d.model.term(i)
	d.log.compactTo(Position{i, term})
	d.model.terms = d.model.terms[i-d.model.base.Index:]
	d.model.base = Position{i, term}
}

func (d *logDriver) check(t *rapid.T) {
	if d.log.last != d.model.last() || d.log.base != d.model.base {
		t.Fatalf("log range = (%v, %d], want (%v, %d]", d.log.base, d.log.last, d.model.base, d.model.last())
	}
	for i := Index(0); i <= d.model.last()+2; i++ {
		got, ok := d.log.term(i)
		want, wantOK := d.model.term(i)
		if ok != wantOK || got != want {
			t.Fatalf("term(%d) = %d, %v; want %d, %v", i, got, ok, want, wantOK)
		}
		if d.log.contains(Position{i, want + 1}) || d.log.contains(Position{i, want}) != wantOK {
			t.Fatalf("contains disagrees with the model at entry %d", i)
		}
		for term := Term(0); term <= d.log.lastPosition().Term+1; term++ {
			p := Position{i, term}
			if i >= d.model.base.Index && d.log.lastPossibleMatch(p) != d.model.lastPossibleMatch(p) {
				t.Fatalf("lastPossibleMatch(%v) = %v, want %v",
					p, d.log.lastPossibleMatch(p), d.model.lastPossibleMatch(p))
			}
		}
	}
	if got, maxStable := d.log.stableIndex(), d.model.stableIndex(); got > maxStable {
		t.Fatalf("stableIndex() = %d, but a crash could leave only %d entries", got, maxStable)
	}
	if got := d.log.stableIndex(); len(d.issuedSeqs) == 0 && !d.log.hasPendingWrite() && got != d.model.last() {
		t.Fatalf("with no pending writes, stableIndex() = %d, want %d", got, d.model.last())
	}
	d.checkCache(t)
}

// checkCache verifies that all entries that are not durable are cached, and that the contents and
// size of the cache are correct.
func (d *logDriver) checkCache(t *rapid.T) {
	for i := d.model.base.Index + 1; i <= d.model.last(); i++ {
		entries := d.log.slice(i, d.model.last(), 1)
		if entries == nil {
			if i > d.model.stableIndex() {
				t.Fatalf("entry %d is neither durable nor cached", i)
			}
			continue
		}
		if term, _ := d.model.term(i); len(entries) != 1 || entries[0].Position() != (Position{i, term}) {
			t.Fatalf("slice at index %d = %v, want only that entry", i, entries)
		}
	}
	size := 0
	for _, e := range d.log.cache {
		size += e.Size()
	}
	if size != d.log.cacheBytes {
		t.Fatalf("cacheBytes = %d, want %d", d.log.cacheBytes, size)
	}
}

// TestRestoredEntryIsDurableOnlyAfterLastWrite writes an entry, overwrites it with one from another
// term, and then restores it. Confirming the first write must not make the restored entry durable.
func TestRestoredEntryIsDurableOnlyAfterLastWrite(t *testing.T) {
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
		if got := l.stableIndex(); got != want {
			t.Errorf("after %d confirmed writes: stableIndex() = %d, want %d", confirmed, got, want)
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
