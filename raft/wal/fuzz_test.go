package wal_test

import (
	"bytes"
	"errors"
	"testing"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/raft/wal"
)

// fuzzedHeaderBytes is the length of the header prefix that is fuzzed. The rest is zero.
const fuzzedHeaderBytes = 160

// FuzzSegment opens a log of one or two segments, the first of which has arbitrary contents, with
// and without valid checksums. Open must either fail or return a log that can be read and written.
func FuzzSegment(f *testing.F) {
	r := &runner{disk: rafttest.NewDisk(1), segmentBytes: 8 << 10}
	if err := r.open(); err != nil {
		f.Fatal(err)
	}
	config := snapshotMeta(4, 2).Config.AppendBinary(nil)
	for _, w := range []raft.Write{
		{Hard: hardState(1, 2), Entries: rafttest.Entries(1, 1, 4, 9)},
		{TruncateFrom: 3, Hard: hardState(2, 3), Entries: rafttest.Entries(3, 2, 1, 0)},
		{Entries: []raft.Entry{
			raft.NewEntry(raft.Position{Index: 4, Term: 2}, raft.KindConfig, config),
		}},
		{Entries: rafttest.Entries(5, 2, 1, 5000)}, // starts the second segment
		{Hard: hardState(3, 4)},
	} {
		if err := r.log.Write([]raft.Write{w}); err != nil {
			f.Fatal(err)
		}
	}
	first, second := r.disk.Contents("0000000000000001.wal"), r.disk.Contents("0000000000000002.wal")
	for _, twoSegments := range []bool{false, true} {
		for _, fixChecksums := range []bool{false, true} {
			f.Add(twoSegments, fixChecksums, first[:fuzzedHeaderBytes], bytes.TrimRight(first[4096:], "\x00"))
		}
	}
	f.Fuzz(func(t *testing.T, twoSegments, fixChecksums bool, head, records []byte) {
		b := make([]byte, 8<<10)
		copy(b[:fuzzedHeaderBytes], head)
		copy(b[4096:], records)
		if fixChecksums {
			wal.FixChecksums(b)
		}
		files := map[string][]byte{"0000000000000001.wal": b}
		if twoSegments {
			files["0000000000000002.wal"] = second
		}
		disk := rafttest.NewDisk(1)
		for name, content := range files {
			if _, err := disk.Open(name, true); err != nil {
				t.Fatal(err)
			}
			overwrite(t, disk, name, content, 0)
		}
		exerciseLog(t, &runner{disk: disk, created: true, segmentBytes: 8 << 10})
	})
}

// exerciseLog opens a possibly corrupt log. If that succeeds, it reads, writes, compacts and
// reopens the log as a node would.
func exerciseLog(t *testing.T, r *runner) {
	t.Helper()
	if err := r.open(); err != nil {
		return
	}
	state, err := r.log.Load()
	if err != nil {
		return // invalid configuration
	}
	for lo := state.Base.Index + 1; lo <= state.Last; {
		got, err := r.log.Read(lo, state.Last, 1<<16)
		if err != nil {
			t.Fatalf("Read(%d, %d): %v", lo, state.Last, err)
		}
		lo += raft.Index(len(got))
	}
	term := max(1, state.Base.Term)
	if n := len(state.Runs); n > 0 {
		term = state.Runs[n-1].Term
	}
	if state.Last+2 < state.Last {
		return
	}
	for range 3 {
		err = errors.Join(err, r.log.Write([]raft.Write{{Entries: rafttest.Entries(state.Last+1, term, 1, 5000)}}))
		state.Last++
	}
	if _, cerr := r.log.Compact(state.Last); err != nil || cerr != nil {
		t.Fatal(err, cerr)
	}
	if err := r.log.Close(); err != nil {
		t.Fatal(err)
	}
	if err := r.open(); err != nil {
		t.Fatalf("reopen: %v", err)
	}
}
