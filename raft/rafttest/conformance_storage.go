package rafttest

import (
	"bytes"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"github.com/lockd/lockd/raft"
)

// OpenStorage opens the storage at a fixed location. The first call creates an empty storage. Each
// later call follows a Close and must return a storage with the same contents.
type OpenStorage func() (raft.Storage, error)

// TestStorage checks that an implementation of raft.Storage conforms to the interface. It calls
// setup once per subtest to obtain a new, empty location. It does not inject disk faults.
func TestStorage(t *testing.T, setup func(t *testing.T) OpenStorage) {
	t.Helper()
	tests := []struct {
		name string
		run  func(s *storageTest)
	}{
		{"Empty", (*storageTest).testEmpty},
		{"KeepsEntriesAndHardState", (*storageTest).testPersistence},
		{"WritesInOrder", (*storageTest).testWriteOrder},
		{"Truncates", (*storageTest).testTruncate},
		{"TruncatesAcrossReopens", (*storageTest).testRepeatedTruncate},
		{"KeepsConfigs", (*storageTest).testConfigs},
		{"KeepsBaseConfig", (*storageTest).testConfigsAndCompaction},
		{"ResetDiscardsOnlyTheLog", (*storageTest).testReset},
		{"ResetWithinBatch", (*storageTest).testResetWithinBatch},
		{"ReadIsBounded", (*storageTest).testReadLimits},
		{"ReadReturnsWrittenBytes", (*storageTest).testReadBytes},
		{"LargestEntry", (*storageTest).testLargestEntry},
		{"CompactRespectsIndex", (*storageTest).testCompact},
		{"ConcurrentReadAndWrite", (*storageTest).testConcurrentRead},
		{"GrowsAndShrinks", (*storageTest).testChurn},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			s := &storageTest{T: t, open: setup(t)}
			s.reopen()
			test.run(s)
			s.check()
			s.reopen()
			s.check()
			if err := s.Close(); err != nil {
				t.Errorf("Close: %v", err)
			}
		})
	}
}

// storageTest holds the storage under test and a model of its expected contents.
type storageTest struct {
	*testing.T
	raft.Storage
	open OpenStorage

	hard raft.HardState
	// base is the highest base that the storage may report. The storage may retain more entries.
	base      raft.Position
	lastReset raft.SnapshotMeta // from the last Reset
	// entries[i] has index i+1. The elements up to lastReset.Index are zero.
	entries []raft.Entry
	seq     uint64
}

// reopen closes and reopens the storage, and compares the loaded state with the model.
func (s *storageTest) reopen() {
	s.Helper()
	if s.Storage != nil {
		if err := s.Close(); err != nil {
			s.Fatalf("Close: %v", err)
		}
	}
	var err error
	if s.Storage, err = s.open(); err != nil {
		s.Fatalf("open: %v", err)
	}
	state, err := s.Load()
	if err != nil {
		s.Fatalf("Load: %v", err)
	}
	s.compareState(state)
}

func (s *storageTest) compareState(got raft.State) {
	s.Helper()
	if got.Hard != s.hard {
		s.Errorf("hard state is %+v, want %+v", got.Hard, s.hard)
	}
	if got.Last != s.last() {
		s.Fatalf("last index is %d, want %d", got.Last, s.last())
	}
	if got.Base.Index > s.base.Index || (got.Base.Index == s.base.Index && got.Base.Position != s.base) {
		s.Fatalf("base is %+v, want %+v or lower", got.Base, s.base)
	}
	if want := s.configAt(got.Base.Index); !reflect.DeepEqual(got.Base.Config, want) {
		s.Errorf("configuration at base index %d is %+v, want %+v", got.Base.Index, got.Base.Config, want)
	}
	var runs []raft.TermRun
	var configs []string
	for _, e := range s.entries[got.Base.Index:] {
		if n := len(runs); n == 0 || runs[n-1].Term != e.Term() {
			runs = append(runs, raft.TermRun{First: e.Index(), Term: e.Term()})
		}
		if e.Kind() == raft.KindConfig {
			configs = append(configs, e.String())
		}
	}
	if len(runs)+len(got.Runs) > 0 && !reflect.DeepEqual(got.Runs, runs) {
		s.Errorf("runs are %v, want %v", got.Runs, runs)
	}
	var gotConfigs []string
	for _, e := range got.Configs {
		gotConfigs = append(gotConfigs, e.String())
	}
	if !slices.Equal(gotConfigs, configs) {
		s.Errorf("configs are %v, want %v", gotConfigs, configs)
	}
}

// configAt returns the configuration in effect at index i.
func (s *storageTest) configAt(i raft.Index) raft.Config {
	for _, e := range slices.Backward(s.entries[s.lastReset.Index:i]) {
		if e.Kind() == raft.KindConfig {
			c, err := raft.DecodeConfig(e.Index(), e.Data())
			if err != nil {
				s.Fatalf("configuration of entry %d: %v", e.Index(), err)
			}
			return c
		}
	}
	return s.lastReset.Config
}

func (s *storageTest) last() raft.Index { return raft.Index(len(s.entries)) }

// write applies ws to both the storage and the model.
func (s *storageTest) write(ws ...raft.Write) {
	s.Helper()
	for i := range ws {
		s.seq++
		ws[i].Seq = s.seq
		s.apply(ws[i])
	}
	if err := s.Write(ws); err != nil {
		s.Fatalf("Write: %v", err)
	}
}

func (s *storageTest) apply(w raft.Write) {
	if w.Reset.Index != 0 {
		s.base = w.Reset.Position
		s.lastReset = w.Reset
		s.entries = make([]raft.Entry, w.Reset.Index)
	}
	if w.Hard != (raft.HardState{}) {
		s.hard = w.Hard
	}
	if w.TruncateFrom != 0 {
		s.entries = s.entries[:w.TruncateFrom-1]
	}
	s.entries = append(s.entries, w.Entries...)
}

// nextEntries returns n entries that follow the last entry of the model.
func (s *storageTest) nextEntries(n int, term raft.Term, size int) []raft.Entry {
	return Entries(s.last()+1, term, n, size)
}

// Entries returns n consecutive command entries in the given term, starting at index first. Each
// has size bytes of data, derived from its index and term.
func Entries(first raft.Index, term raft.Term, n, size int) []raft.Entry {
	list := make([]raft.Entry, n)
	for i := range list {
		pos := raft.Position{Index: first + raft.Index(i), Term: term}
		data := bytes.Repeat(fmt.Appendf(nil, "%d/%d ", pos.Index, pos.Term), size/4+1)[:size]
		list[i] = raft.NewEntry(pos, raft.KindCommand, data)
	}
	return list
}

// check compares the whole log with the model, using both large and single-entry reads.
func (s *storageTest) check() {
	s.Helper()
	s.checkRead(s.base.Index+1, 1<<30)
	s.checkRead(s.base.Index+1, 1)
}

func (s *storageTest) checkRead(lo raft.Index, maxBytes int) {
	s.Helper()
	for lo <= s.last() {
		got, err := s.Read(lo, s.last(), maxBytes)
		if err != nil || len(got) == 0 {
			s.Fatalf("Read(%d, %d, %d) = %d entries, %v", lo, s.last(), maxBytes, len(got), err)
		}
		for _, e := range got {
			if lo > s.last() || !bytes.Equal(e.Bytes(), s.entries[lo-1].Bytes()) {
				s.Fatalf("Read returned %.40q, want entry %d as written", e.Bytes(), lo)
			}
			lo++
		}
	}
}

func (s *storageTest) testEmpty() {
	s.write()
	s.write(raft.Write{})
	if _, err := s.Read(1, 1, 100); err == nil {
		s.Error("Read of a missing entry succeeded, want an error")
	}
	if base, err := s.Compact(0); err != nil || base != (raft.Position{}) {
		s.Errorf("Compact(0) of an empty log = %v, %v; want the zero position", base, err)
	}
}

func (s *storageTest) testPersistence() {
	s.write(raft.Write{Hard: raft.HardState{Term: 1}})
	s.write(raft.Write{Hard: raft.HardState{Term: 2, Vote: raft.PeerID{Node: 3, Incarnation: 4}}})
	s.reopen()
	s.write(raft.Write{Entries: s.nextEntries(3, 2, 10)})
	s.check()
	s.reopen()
	s.write(raft.Write{Hard: raft.HardState{Term: 5}, Entries: s.nextEntries(2, 4, 0)})
}

func (s *storageTest) testWriteOrder() {
	first := raft.Write{Hard: raft.HardState{Term: 1}, Entries: s.nextEntries(5, 1, 8)}
	s.write(
		first,
		raft.Write{},
		raft.Write{TruncateFrom: 4, Entries: Entries(4, 2, 3, 8)},
		raft.Write{Hard: raft.HardState{Term: 3}},
		raft.Write{
			TruncateFrom: 6,
			Hard:         raft.HardState{Term: 4, Vote: raft.PeerID{Node: 1}},
			Entries:      Entries(6, 4, 1, 8),
		},
	)
}

func (s *storageTest) testTruncate() {
	s.write(raft.Write{Entries: s.nextEntries(10, 1, 20)})
	s.write(raft.Write{Entries: s.nextEntries(10, 2, 20)})
	s.write(raft.Write{TruncateFrom: 15})
	s.check()
	s.reopen()
	s.write(raft.Write{TruncateFrom: 15}) // no-op
	s.write(raft.Write{TruncateFrom: 11, Entries: Entries(11, 3, 2, 20)})
	s.check()
	s.reopen()
	s.write(raft.Write{TruncateFrom: 1})
	s.check()
	s.reopen()
	s.write(raft.Write{Entries: s.nextEntries(3, 4, 20)})
}

func (s *storageTest) testRepeatedTruncate() {
	for term := raft.Term(1); term < 40; term++ {
		from := s.last() + 1
		if term%3 != 0 {
			from -= min(s.last(), raft.Index(term%7))
		}
		s.write(raft.Write{TruncateFrom: from, Entries: Entries(from, term, 5, 300)})
		if term%4 == 0 {
			s.reopen()
			s.check()
		}
	}
}

func (s *storageTest) testConfigs() {
	s.write(raft.Write{Entries: []raft.Entry{configEntry(1, 1), configEntry(2, 1), configEntry(3, 2)}})
	s.reopen()
	s.write(raft.Write{TruncateFrom: 3})
	s.reopen()
	s.write(raft.Write{Entries: []raft.Entry{configEntry(3, 4), Entries(4, 4, 1, 0)[0]}})
	s.reopen()
	// The configuration of a snapshot replaces all configurations in the log, including later ones.
	s.write(raft.Write{Reset: testMeta(2, 4)})
	s.reopen()
	s.write(raft.Write{Entries: s.nextEntries(3, 5, 10)})
}

// testConfigsAndCompaction appends configuration entries while truncating and compacting the log.
func (s *storageTest) testConfigsAndCompaction() {
	for round := range raft.Index(40) {
		term := raft.Term(round + 1)
		from := max(s.base.Index+1, s.last()+1-min(s.last(), round%13))
		list := append([]raft.Entry{configEntry(from, term)}, Entries(from+1, term, 10, 700)...)
		s.write(raft.Write{TruncateFrom: from, Entries: list})
		s.compact(s.last() - 12)
		s.reopen()
	}
}

func configEntry(i raft.Index, term raft.Term) raft.Entry {
	return raft.NewEntry(raft.Position{Index: i, Term: term}, raft.KindConfig,
		testMeta(i, term).Config.AppendBinary(nil))
}

// testMeta returns snapshot metadata whose configuration is derived from the index and term.
func testMeta(i raft.Index, term raft.Term) raft.SnapshotMeta {
	id := raft.PeerID{Node: raft.NodeID(i), Incarnation: uint64(term)}
	c := raft.Config{Index: i, Voters: []raft.Peer{{ID: id, Address: "somewhere"}}}
	return raft.SnapshotMeta{Index: i, Term: term, Config: c}
}

func (s *storageTest) testReset() {
	hard := raft.HardState{Term: 7, Vote: raft.PeerID{Node: 2, Incarnation: 9}}
	s.write(raft.Write{Hard: hard, Entries: s.nextEntries(20, 3, 50)})
	s.write(raft.Write{Reset: testMeta(100, 5)})
	if _, err := s.Read(20, 20, 100); !errors.Is(err, raft.ErrCompacted) {
		s.Errorf("Read below the base: got error %v, want ErrCompacted", err)
	}
	s.reopen()
	s.write(raft.Write{Entries: s.nextEntries(3, 7, 50)})
	s.check()
	s.reopen()
	// Reset to an index within the log, which happens if the log conflicts with a snapshot.
	s.write(raft.Write{Reset: testMeta(102, 6)})
	s.reopen()
	s.write(raft.Write{Entries: s.nextEntries(1, 7, 50)})
}

func (s *storageTest) testResetWithinBatch() {
	s.write(raft.Write{Entries: s.nextEntries(5, 1, 10)})
	s.write(
		raft.Write{Hard: raft.HardState{Term: 3}, Entries: Entries(6, 2, 2, 10)},
		raft.Write{Reset: testMeta(50, 2), Entries: Entries(51, 3, 1, 10)},
		raft.Write{Hard: raft.HardState{Term: 4}},
		raft.Write{Reset: testMeta(60, 3), Hard: raft.HardState{Term: 5}},
		raft.Write{Entries: Entries(61, 5, 3, 10)})
}

func (s *storageTest) testReadLimits() {
	s.write(raft.Write{Entries: s.nextEntries(100, 1, 1000)})
	entrySize := s.entries[0].Size()
	for _, n := range []int{1, 3, 10} {
		got, err := s.Read(5, 90, n*entrySize)
		size := 0
		for _, e := range got {
			size += e.Size()
		}
		if err != nil || len(got) == 0 || size > (n+1)*entrySize {
			s.Errorf("Read with a limit of %d bytes: got %d entries of %d bytes, error %v",
				n*entrySize, len(got), size, err)
		}
	}
	for _, hi := range []raft.Index{5, 6, 7} {
		got, err := s.Read(5, hi, 1<<30)
		if err != nil || len(got) == 0 || got[0].Index() != 5 || got[len(got)-1].Index() > hi {
			s.Errorf("Read(5, %d) = %v, %v; want entries in that range", hi, got, err)
		}
	}
}

func (s *storageTest) testReadBytes() {
	noop := raft.NewEntry(raft.Position{Index: 1, Term: 9}, raft.KindNoop, nil)
	s.write(raft.Write{Entries: []raft.Entry{noop}})
	for size := range 70 {
		s.write(raft.Write{Entries: s.nextEntries(1, 9, size)})
	}
}

func (s *storageTest) testLargestEntry() {
	s.write(raft.Write{Entries: s.nextEntries(1, 1, raft.MaxDataBytes)})
	s.write(raft.Write{Entries: s.nextEntries(3, 1, 1)}, raft.Write{Entries: Entries(5, 1, 2, raft.MaxDataBytes)})
}

func (s *storageTest) testCompact() {
	for range 50 {
		s.write(
			raft.Write{Hard: raft.HardState{Term: 2, Vote: raft.PeerID{Node: 1}}, Entries: s.nextEntries(20, 1, 1000)},
		)
	}
	for upTo := range s.last() + 1 {
		s.compact(upTo)
		if upTo%171 != 0 && upTo != s.last() {
			continue
		}
		base := s.compact(upTo / 2) // already compacted
		if base.Index > 0 {
			if _, err := s.Read(base.Index, base.Index, 100); !errors.Is(err, raft.ErrCompacted) {
				s.Errorf("Read of compacted entry %d: got error %v, want ErrCompacted", base.Index, err)
			}
		}
		s.check()
		s.reopen()
		s.check()
	}
	s.write(raft.Write{Entries: s.nextEntries(5, 3, 10)})
}

// compact compacts the storage and checks that it discards no entries after upTo.
func (s *storageTest) compact(upTo raft.Index) raft.Position {
	s.Helper()
	base, err := s.Compact(upTo)
	if err != nil || (base.Index > upTo && base != s.base) {
		s.Fatalf("Compact(%d) = %v, %v", upTo, base, err)
	}
	if base.Index < s.base.Index {
		s.Fatalf("Compact(%d): base decreased from %v to %v", upTo, s.base, base)
	}
	if base.Index > 0 && base.Index > s.lastReset.Index && base != s.entries[base.Index-1].Position() {
		s.Fatalf("Compact(%d): got base %v, want %v", upTo, base, s.entries[base.Index-1].Position())
	}
	s.base = base
	return base
}

func (s *storageTest) testConcurrentRead() {
	s.write(raft.Write{Entries: s.nextEntries(10, 1, 100)})
	written := make(chan raft.Index, 1)
	readErr := make(chan error, 1)
	go func() {
		defer close(readErr)
		for last := range written {
			for lo := last - 9; lo <= last; lo++ {
				if got, err := s.Read(lo, last, 250); err != nil || got[0].Index() != lo {
					readErr <- fmt.Errorf("read %d: %d entries, %w", lo, len(got), err)
					return
				}
			}
		}
	}()
	for range 200 {
		s.write(raft.Write{Entries: s.nextEntries(10, 1, 100)})
		select {
		case written <- s.last():
		default: // the reader is still busy
		}
	}
	close(written)
	if err := <-readErr; err != nil {
		s.Error(err)
	}
}

func (s *storageTest) testChurn() {
	for round := range raft.Index(60) {
		term := raft.Term(round + 1)
		from := max(s.base.Index+1, s.last()+1-min(s.last(), round%11))
		s.write(raft.Write{Hard: raft.HardState{Term: term}, TruncateFrom: from, Entries: Entries(from, term, 30, 500)})
		if round%5 == 4 {
			s.compact(s.last() - 10)
		}
		if round == 33 {
			s.write(raft.Write{Reset: testMeta(s.last()+1000, term)})
		}
		if round%8 == 7 {
			s.reopen()
		}
		s.check()
	}
}
