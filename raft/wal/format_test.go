package wal_test

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"flag"
	"hash/crc32"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/raft/wal"
)

var rewrite = flag.Bool("rewrite-format", false, "regenerate the golden format files")

// goldenLog creates a two-segment log that contains every kind of record.
func goldenLog(t *testing.T) *runner {
	t.Helper()
	var steps []step
	steps = append(steps, write(raft.Write{Reset: snapshotMeta(40, 2), Hard: hardState(3, 1)}))
	config := raft.NewEntry(raft.Position{Index: 41, Term: 3}, raft.KindConfig,
		snapshotMeta(41, 3).Config.AppendBinary(nil))
	steps = append(steps,
		write(raft.Write{Entries: append([]raft.Entry{config}, rafttest.Entries(42, 3, 3, 5)...)}),
		write(raft.Write{TruncateFrom: 44, Hard: hardState(4, 2), Entries: rafttest.Entries(44, 4, 2, 3)}),
		write(raft.Write{Entries: rafttest.Entries(46, 4, 2, 1900)}),
		write(raft.Write{Hard: hardState(5, 0)}))
	return mustStart(t, &runner{disk: rafttest.NewDisk(1), segmentBytes: 8 << 10}, steps...)
}

// TestFormatMatchesGolden guards the on-disk format. Any change requires a new format version and
// support for reading the old one.
func TestFormatMatchesGolden(t *testing.T) {
	r := goldenLog(t)
	if err := r.log.Close(); err != nil {
		t.Fatal(err)
	}
	names := segments(t, r.disk)
	if len(names) != 2 {
		t.Fatalf("got segments %v, want 2", names)
	}
	for _, name := range names {
		got := []byte(hex.Dump(bytes.TrimRight(r.disk.Contents(name), "\x00")))
		file := filepath.Join("testdata", "format1-"+name+".hex")
		if *rewrite {
			if err := os.WriteFile(file, got, 0o600); err != nil {
				t.Fatal(err)
			}
		}
		want, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("segment %s differs from golden file %s", name, file)
		}
	}
}

// TestUnknownVersionIsRejected checks that a segment with a newer format version is rejected
// without marking the log as corrupt.
func TestUnknownVersionIsRejected(t *testing.T) {
	r := goldenLog(t)
	name := segments(t, r.disk)[1]
	page := r.disk.Contents(name)[:4096]
	page[8]++
	overwrite(t, r.disk, name, wal.FixHeaderChecksum(page), 0)
	r.disk.Kill()
	for range 2 {
		requireErrorIs(t, "open", r.open(), wal.ErrVersion)
	}
	_, _, err := wal.Inspect(r.disk)
	requireErrorIs(t, "inspect", err, wal.ErrVersion)
}

// TestNewerEntryVersionIsRejected checks that an entry with a newer version is rejected without
// marking the log as corrupt, so that the build that wrote it can still use the log.
func TestNewerEntryVersionIsRejected(t *testing.T) {
	r := goldenLog(t)
	r.disk.Kill()
	original := rafttest.Entries(44, 4, 2, 3)[0].Bytes()
	newer := bytes.Clone(original)
	newer[24]++
	binary.LittleEndian.PutUint32(newer[4:], crc32.Checksum(newer[8:], crc32.MakeTable(crc32.Castagnoli)))
	changed := 0
	for _, name := range segments(t, r.disk) {
		b := bytes.Clone(r.disk.Contents(name))
		changed += bytes.Count(b, original)
		b = bytes.ReplaceAll(b, original, newer)
		wal.FixChecksums(b)
		overwrite(t, r.disk, name, b, 0)
	}
	r.disk.Kill()
	if changed != 1 {
		t.Fatalf("found %d copies of the entry, want 1", changed)
	}
	for range 2 {
		requireErrorIs(t, "open", r.open(), wal.ErrVersion)
	}
}

// TestLargestConfigRoundTrips uses the largest valid configuration, which needs a header of several
// pages.
func TestLargestConfigRoundTrips(t *testing.T) {
	m := snapshotMeta(9, 9)
	m.Config.Voters = nil
	for i := range raft.MaxPeers {
		p := raft.Peer{
			ID:      raft.PeerID{Node: raft.NodeID(i + 1), Incarnation: 3},
			Address: string(bytes.Repeat([]byte("a"), raft.MaxAddressBytes)),
		}
		if i < raft.MaxVoters {
			m.Config.Voters = append(m.Config.Voters, p)
		} else {
			m.Config.Learners = append(m.Config.Learners, p)
		}
	}
	r := mustRun(t, 1, write(raft.Write{Reset: m}), write(raft.Write{Entries: rafttest.Entries(10, 9, 3, 9000)}),
		write(raft.Write{Entries: rafttest.Entries(13, 9, 3, 9000)}), step{compactTo: 15}, step{reopen: true})
	state, err := r.log.Load()
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(state.Base.Config.AppendBinary(nil), m.Config.AppendBinary(nil)) || state.Base.Config.Index != 9 {
		t.Error("base configuration differs from the one that was written")
	}
}
