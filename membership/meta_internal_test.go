package membership

import (
	"bytes"
	"encoding/hex"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/memberlist"
)

func sampleMeta() Meta {
	return Meta{
		Peer: Peer{
			Node:        0x1122334455667788,
			Incarnation: 0x99aabbccddeeff00,
		},
		Cluster:   ClusterID{1, 2, 3},
		Name:      "n1",
		Raft:      "10.0.0.1:7401",
		Client:    "10.0.0.1:7400",
		Zone:      "east",
		Build:     "v1.0.0",
		FormatMin: 1,
		FormatMax: 3,
		NonVoter:  true,
		LowDisk:   true,
		Expect:    5,
		Primary:   KeyID{8, 8},
		Keys:      []KeyID{{8, 8}, {9, 9}},
	}
}

// TestMetaGolden checks the wire encoding against a golden file, because other lockd versions must
// be able to read it.
func TestMetaGolden(t *testing.T) {
	m := sampleMeta()
	got := hex.EncodeToString(m.encode()) + "\n"
	path := filepath.Join("testdata", "meta.golden")
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("got encoding %s want %s", got, want)
	}
}

func TestMetaRoundTrip(t *testing.T) {
	largest := sampleMeta()
	largest.Name = strings.Repeat("n", maxMetaName)
	largest.Raft, largest.Client = strings.Repeat("r", maxMetaAddress), strings.Repeat("c", maxMetaAddress)
	largest.Zone, largest.Build = strings.Repeat("z", maxMetaText), strings.Repeat("b", maxMetaText)
	largest.Keys = []KeyID{{8, 8}, {1}, {2}, {3}}
	for _, m := range []Meta{{}, sampleMeta(), largest} {
		b := m.encode()
		if len(b) > maxMetaSize || len(b) > memberlist.MetaMaxSize {
			t.Errorf("encoding has %d bytes, want at most %d and %d", len(b), maxMetaSize, memberlist.MetaMaxSize)
		}
		decoded, err := decodeMeta(b)
		if err != nil {
			t.Fatal(err)
		}
		if d := cmp.Diff(m, decoded); d != "" {
			t.Error(d)
		}
		extended, err := decodeMeta(append(b, "field from a later version"...))
		if err != nil || !cmp.Equal(m, extended) {
			t.Errorf("decodeMeta with trailing bytes: got error %v, want the original metadata", err)
		}
		for n := range len(b) {
			if _, err := decodeMeta(b[:n]); err == nil {
				t.Fatalf("decodeMeta accepted the first %d of %d bytes", n, len(b))
			}
		}
	}
	if b := largest.encode(); len(b) != maxMetaSize {
		t.Errorf("largest encoding has %d bytes, want %d", len(b), maxMetaSize)
	}
}

func FuzzDecodeMeta(f *testing.F) {
	m := sampleMeta()
	f.Add(m.encode())
	f.Add(append(m.encode()[:len(m.encode())-8], m.Primary[:]...)) // duplicate key
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := decodeMeta(b)
		if err != nil {
			return
		}
		decoded, err := decodeMeta(m.encode())
		if err != nil || !bytes.Equal(decoded.encode(), m.encode()) {
			t.Errorf("round trip of %+v = %+v, %v", m, decoded, err)
		}
	})
}

func FuzzDecodeKeyCommand(f *testing.F) {
	f.Add(keyCommand{op: opInstall, key: NewKey()}.encode())
	f.Add(keyCommand{op: opRemove, id: KeyID{1}}.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		if cmd, err := decodeKeyCommand(b); err == nil && !bytes.Equal(cmd.encode(), b) {
			t.Errorf("round trip of %x = %x", b, cmd.encode())
		}
	})
}

func TestParseSuspect(t *testing.T) {
	for text, want := range map[string]string{
		"[INFO] memberlist: Suspect 00ff has failed, no acks received": "00ff",
		"[INFO] memberlist: Marking 00ff as failed":                    "",
		"[WARN] memberlist: Suspect 00ff":                              "",
	} {
		name, ok := parseSuspect(parseLogLine(text).text)
		if ok != (want != "") || ok && name != want {
			t.Errorf("parseSuspect(%q) = %q, %v; want %q", text, name, ok, want)
		}
	}
}
