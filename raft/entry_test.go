package raft_test

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"hash/crc32"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"pgregory.net/rapid"

	"github.com/lockd/lockd/raft"
)

// Golden encodings of format version 1. They are stored on disk and exchanged between nodes that
// run different versions, so they must never change.
const (
	goldenEntry  = "21000000" + "0831138f" + "0700000000000000" + "0300000000000000" + "01" + "02" + "636f6d6d616e64"
	goldenConfig = "01" +
		"02" + "0100000000000000" + "0000000000000000" + "03" + "613a31" +
		"0200000000000000" + "0b00000000000000" + "00" +
		"01" + "0300000000000000" + "0000000000000000" + "00" +
		"01" + "0400000000000000" + "0000000000000000" + "00"
	goldenSnapshotMeta = "01" + "0900000000000000" + "0300000000000000" + "0700000000000000" + goldenConfig
)

var (
	testEntry  = raft.NewEntry(raft.Position{Index: 7, Term: 3}, raft.KindCommand, []byte("command"))
	testConfig = raft.Config{
		Index:    7,
		Voters:   []raft.Peer{{ID: raft.PeerID{Node: 1}, Address: "a:1"}, {ID: raft.PeerID{Node: 2, Incarnation: 11}}},
		Outgoing: []raft.Peer{{ID: raft.PeerID{Node: 3}}},
		Learners: []raft.Peer{{ID: raft.PeerID{Node: 4}}},
	}
	testSnapshotMeta = raft.SnapshotMeta{Index: 9, Term: 3, Config: testConfig}
)

func unhex(t testing.TB, s string) []byte {
	t.Helper()
	b, err := hex.DecodeString(s)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

func TestEntryGoldenBytes(t *testing.T) {
	if got := hex.EncodeToString(testEntry.Bytes()); got != goldenEntry {
		t.Errorf("encoded entry:\ngot  %s\nwant %s", got, goldenEntry)
	}
	e, rest, err := raft.ParseEntry(unhex(t, goldenEntry+"aa"))
	if err != nil || !bytes.Equal(rest, []byte{0xaa}) || !bytes.Equal(e.Bytes(), testEntry.Bytes()) {
		t.Errorf("ParseEntry = %v, %x, %v; want the test entry, aa, nil", e, rest, err)
	}
}

func TestConfigGoldenBytes(t *testing.T) {
	if got := hex.EncodeToString(testConfig.AppendBinary(nil)); got != goldenConfig {
		t.Errorf("encoded configuration:\ngot  %s\nwant %s", got, goldenConfig)
	}
	c, err := raft.DecodeConfig(7, unhex(t, goldenConfig))
	if diff := cmp.Diff(testConfig, c); diff != "" || err != nil {
		t.Errorf("DecodeConfig: error %v, diff (-want +got):\n%s", err, diff)
	}
}

func TestSnapshotMetaGoldenBytes(t *testing.T) {
	if got := hex.EncodeToString(testSnapshotMeta.AppendBinary(nil)); got != goldenSnapshotMeta {
		t.Errorf("encoded snapshot metadata:\ngot  %s\nwant %s", got, goldenSnapshotMeta)
	}
	m, err := raft.DecodeSnapshotMeta(unhex(t, goldenSnapshotMeta))
	if diff := cmp.Diff(testSnapshotMeta, m); diff != "" || err != nil {
		t.Errorf("DecodeSnapshotMeta: error %v, diff (-want +got):\n%s", err, diff)
	}
}

// TestEntryRoundTrip encodes several entries into one buffer and parses them in sequence.
func TestEntryRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var b []byte
		var want []raft.Entry
		for range rapid.IntRange(1, 5).Draw(t, "entries") {
			pos := raft.Position{
				Index: raft.Index(rapid.Uint64Min(1).Draw(t, "index")),
				Term:  raft.Term(rapid.Uint64Min(1).Draw(t, "term")),
			}
			kind := raft.Kind(rapid.IntRange(1, 3).Draw(t, "kind"))
			data := rapid.SliceOfN(rapid.Byte(), 0, 100).Draw(t, "data")
			e := raft.NewEntry(pos, kind, data)
			if e.Position() != pos || e.Kind() != kind || !bytes.Equal(e.Data(), data) || e.Size() != len(e.Bytes()) {
				t.Fatalf("NewEntry = %v, want %v %v %x", e, pos, kind, data)
			}
			want = append(want, e)
			b = raft.AppendEntry(b, pos, kind, data)
		}
		for i, w := range want {
			e, rest, err := raft.ParseEntry(b)
			if err != nil || !bytes.Equal(e.Bytes(), w.Bytes()) {
				t.Fatalf("entry %d: got %v, %v; want %v", i, e, err, w)
			}
			b = rest
		}
		if len(b) > 0 {
			t.Fatalf("got %d trailing bytes, want 0", len(b))
		}
	})
}

// TestParseEntryDetectsCorruption flips every bit of an entry and truncates it at every byte.
func TestParseEntryDetectsCorruption(t *testing.T) {
	good := testEntry.Bytes()
	for bit := range len(good) * 8 {
		bad := bytes.Clone(good)
		bad[bit/8] ^= 1 << (bit % 8)
		if e, _, err := raft.ParseEntry(bad); !errors.Is(err, raft.ErrBadEntry) {
			t.Errorf("bit %d flipped: got %v, %v; want ErrBadEntry", bit, e, err)
		}
	}
	for n := range len(good) {
		if e, _, err := raft.ParseEntry(good[:n]); !errors.Is(err, raft.ErrBadEntry) {
			t.Errorf("truncated to %d bytes: got %v, %v; want ErrBadEntry", n, e, err)
		}
	}
}

// TestParseEntryRejectsInvalidFields covers invalid entries that have a correct checksum.
func TestParseEntryRejectsInvalidFields(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(b []byte)
		want   string
	}{
		{"unsupported version", func(b []byte) { b[24] = 2 }, "version 2"},
		{"unknown kind", func(b []byte) { b[25] = 9 }, "kind(9)"},
		{"kind zero", func(b []byte) { b[25] = 0 }, "kind(0)"},
		{"index zero", func(b []byte) { clear(b[8:16]) }, "index 0"},
		{"term zero", func(b []byte) { clear(b[16:24]) }, "term 0"},
		{"oversized length", func(b []byte) { binary.LittleEndian.PutUint32(b, 1<<31) }, "length"},
	} {
		t.Run(c.name, func(t *testing.T) {
			b := bytes.Clone(testEntry.Bytes())
			c.change(b)
			binary.LittleEndian.PutUint32(b[4:], crc32.Checksum(b[8:], crc32.MakeTable(crc32.Castagnoli)))
			_, _, err := raft.ParseEntry(b)
			if !errors.Is(err, raft.ErrBadEntry) || !strings.Contains(err.Error(), c.want) {
				t.Errorf("got error %v, want ErrBadEntry containing %q", err, c.want)
			}
		})
	}
}

func TestConfigRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		peers := rapid.SliceOfNDistinct(rapid.Custom(func(t *rapid.T) raft.Peer {
			return raft.Peer{
				ID: raft.PeerID{
					Node:        raft.NodeID(rapid.Uint64Min(1).Draw(t, "node")),
					Incarnation: rapid.Uint64().Draw(t, "incarnation"),
				},
				Address: string(rapid.SliceOfN(rapid.Byte(), 0, raft.MaxAddressBytes).Draw(t, "address")),
			}
		}), 1, 20, func(p raft.Peer) raft.NodeID { return p.ID.Node }).Draw(t, "peers")
		voters := rapid.IntRange(1, min(len(peers), raft.MaxVoters)).Draw(t, "voters")
		c := raft.Config{Index: 5, Voters: peers[:voters], Learners: peers[voters:]}
		if len(c.Learners) == 0 {
			c.Learners = nil
		}
		if rapid.Bool().Draw(t, "joint") {
			c.Outgoing = peers[:rapid.IntRange(1, voters).Draw(t, "outgoing")]
		}
		got, err := raft.DecodeConfig(5, c.AppendBinary(nil))
		if diff := cmp.Diff(c, got); diff != "" || err != nil {
			t.Fatalf("DecodeConfig: error %v, diff (-want +got):\n%s", err, diff)
		}
	})
}

func TestValidateRejectsInvalidConfig(t *testing.T) {
	peers := func(nodes ...raft.NodeID) (list []raft.Peer) {
		for _, n := range nodes {
			list = append(list, raft.Peer{ID: raft.PeerID{Node: n}})
		}
		return list
	}
	var manyPeers []raft.Peer
	for n := range raft.MaxPeers {
		manyPeers = append(manyPeers, peers(raft.NodeID(n+10))...)
	}
	for _, c := range []struct {
		name   string
		config raft.Config
		want   string
	}{
		{"no voters", raft.Config{Learners: peers(1)}, "no voters"},
		{"peer without an ID", raft.Config{Voters: peers(1, 0)}, "has no ID"},
		{"duplicate node", raft.Config{Voters: peers(1, 2, 1)}, "duplicate node 1"},
		{
			"two incarnations of a node",
			raft.Config{Voters: []raft.Peer{{ID: raft.PeerID{Node: 1}}, {ID: raft.PeerID{Node: 1, Incarnation: 1}}}},
			"duplicate node 1",
		},
		{"voter and learner", raft.Config{Voters: peers(1, 2), Learners: peers(2)}, "both a voter and a learner"},
		{"too many voters", raft.Config{Voters: manyPeers[:raft.MaxVoters+1]}, "more than 15 voters"},
		{"too many peers", raft.Config{Voters: peers(1), Learners: manyPeers}, "257 peers"},
		{
			"long address",
			raft.Config{Voters: []raft.Peer{{ID: raft.PeerID{Node: 1}, Address: strings.Repeat("a", 256)}}},
			"longer than 255",
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			if err := c.config.Validate(); !errors.Is(err, raft.ErrBadConfig) ||
				!strings.Contains(err.Error(), c.want) {
				t.Errorf("got error %v, want ErrBadConfig containing %q", err, c.want)
			}
		})
	}
}

func TestDecodeRejectsWrongLength(t *testing.T) {
	config, meta := testConfig.AppendBinary(nil), testSnapshotMeta.AppendBinary(nil)
	for n := range len(config) {
		if _, err := raft.DecodeConfig(1, config[:n]); !errors.Is(err, raft.ErrBadConfig) {
			t.Errorf("configuration truncated to %d bytes: got %v, want ErrBadConfig", n, err)
		}
	}
	for n := range len(meta) {
		if _, err := raft.DecodeSnapshotMeta(meta[:n]); !errors.Is(err, raft.ErrBadSnapshotMeta) {
			t.Errorf("metadata truncated to %d bytes: got %v, want ErrBadSnapshotMeta", n, err)
		}
	}
	if _, err := raft.DecodeConfig(1, append(config, 0)); !errors.Is(err, raft.ErrBadConfig) {
		t.Errorf("configuration with a trailing byte: got %v, want ErrBadConfig", err)
	}
}

// FuzzParseEntry checks that every accepted entry encodes to the original bytes.
func FuzzParseEntry(f *testing.F) {
	f.Add(unhex(f, goldenEntry))
	f.Add(unhex(f, goldenEntry+goldenEntry))
	f.Add([]byte{})
	f.Fuzz(func(t *testing.T, b []byte) {
		e, rest, err := raft.ParseEntry(b)
		if err != nil {
			if !errors.Is(err, raft.ErrBadEntry) {
				t.Fatalf("got error %v, want ErrBadEntry", err)
			}
			return
		}
		roundTrip := raft.AppendEntry(nil, e.Position(), e.Kind(), e.Data())
		if !bytes.Equal(append(roundTrip, rest...), b) {
			t.Fatalf("%x parsed as %v, which encodes differently", b, e)
		}
	})
}

// FuzzDecodeConfig checks that every accepted configuration is valid and survives a round trip.
func FuzzDecodeConfig(f *testing.F) {
	f.Add(unhex(f, goldenConfig))
	f.Add([]byte{1, 0, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		c, err := raft.DecodeConfig(3, b)
		if err != nil {
			if !errors.Is(err, raft.ErrBadConfig) {
				t.Fatalf("got error %v, want ErrBadConfig", err)
			}
			return
		}
		roundTrip, err := raft.DecodeConfig(3, c.AppendBinary(nil))
		if diff := cmp.Diff(c, roundTrip); diff != "" || err != nil || c.Validate() != nil {
			t.Fatalf("decode error %v, validation error %v, diff (-want +got):\n%s", err, c.Validate(), diff)
		}
	})
}

// FuzzDecodeSnapshotMeta checks that all accepted snapshot metadata survives a round trip.
func FuzzDecodeSnapshotMeta(f *testing.F) {
	f.Add(unhex(f, goldenSnapshotMeta))
	f.Add([]byte{1})
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := raft.DecodeSnapshotMeta(b)
		if err != nil {
			if !errors.Is(err, raft.ErrBadSnapshotMeta) {
				t.Fatalf("got error %v, want ErrBadSnapshotMeta", err)
			}
			return
		}
		roundTrip, err := raft.DecodeSnapshotMeta(m.AppendBinary(nil))
		if diff := cmp.Diff(m, roundTrip); diff != "" || err != nil {
			t.Fatalf("round trip: error %v, diff (-want +got):\n%s", err, diff)
		}
	})
}
