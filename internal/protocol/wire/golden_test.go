package wire_test

import (
	"encoding/hex"
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

var rewrite = flag.Bool("rewrite", false, "regenerate the golden file")

const goldenFile = "testdata/golden.txt"

// diffMessages returns the difference between two messages, or "" if they are equal. It treats nil
// and empty slices as equal.
func diffMessages(a, b any) string { return cmp.Diff(a, b, cmpopts.EquateEmpty()) }

// TestGoldenBytes compares the encoding of every message with a golden file. Released versions send
// these bytes, so they must remain decodable.
func TestGoldenBytes(t *testing.T) {
	var encoded strings.Builder
	for _, m := range examples() {
		fmt.Fprintf(&encoded, "%v %x\n", m.Type(), encodeFrame(t, m))
	}
	if *rewrite {
		if err := os.WriteFile(goldenFile, []byte(encoded.String()), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if diff := cmp.Diff(string(readGolden(t)), encoded.String()); diff != "" {
		t.Fatalf("encoding changed (-golden +got); if this is intended, run with -rewrite:\n%s", diff)
	}
	lines := strings.Split(strings.TrimSpace(encoded.String()), "\n")
	for i, m := range examples() {
		_, text, _ := strings.Cut(lines[i], " ")
		raw, err := hex.DecodeString(text)
		if err != nil {
			t.Fatal(err)
		}
		got, err := wire.Decode(wire.Type(raw[4]), raw[5:])
		if err != nil {
			t.Fatal(err)
		}
		if diff := diffMessages(m, got); diff != "" {
			t.Errorf("decoded message mismatch (-want +got):\n%s", diff)
		}
	}
}

func TestDelayedReleaseHasItsOwnFrameType(t *testing.T) {
	const frame = "0000001f1f9707c0a161c4100000000000000000000000000000000009ce3b9aca00c0"
	want := &wire.ReleaseLease{ID: 7, Name: "a", Token: 9, After: time.Second}
	raw := encodeFrame(t, want)
	if got := hex.EncodeToString(raw); got != frame {
		t.Errorf("got frame %s, want %s", got, frame)
	}
	got, err := wire.Decode(wire.Type(raw[4]), raw[5:])
	if err != nil {
		t.Fatal(err)
	}
	if diff := diffMessages(want, got); diff != "" {
		t.Errorf("decoded message differs (-want +got):\n%s", diff)
	}
}

func TestMinHoldHasItsOwnFrameType(t *testing.T) {
	want := &wire.Acquire{ID: 7, Names: []string{"a"}, Mode: locktypes.Exclusive, MinHold: time.Second}
	raw := encodeFrame(t, want)
	if got := hex.EncodeToString(raw); got != minHoldFrame {
		t.Errorf("got frame %s, want %s", got, minHoldFrame)
	}
	got, err := wire.Decode(wire.Type(raw[4]), raw[5:])
	if err != nil {
		t.Fatal(err)
	}
	if diff := diffMessages(want, got); diff != "" || got.Type() != wire.TypeAcquire {
		t.Errorf("decoded as %v (-want +got):\n%s", got.Type(), diff)
	}
}

const minHoldFrame = "000000451ddc001307c09492c41000000000000000000000000000000000000000c091a16101000000c200" +
	"c4100000000000000000000000000000000000c0c0000000ce3b9aca00c0"

// TestEveryTypeHasExample checks that examples returns exactly one message of each type.
func TestEveryTypeHasExample(t *testing.T) {
	seen := make(map[wire.Type]bool)
	for _, m := range examples() {
		if seen[m.Type()] {
			t.Errorf("duplicate example for %v", m.Type())
		}
		seen[m.Type()] = true
	}
	for i := range 256 {
		if typ := wire.Type(i); typ.String() != fmt.Sprintf("type 0x%02x", i) && !seen[typ] {
			t.Errorf("missing example for %v", typ)
		}
	}
}

// TestConstantsMatchLockTable checks that the protocol uses the same codes and enumeration values
// as the lock table and the session package.
func TestConstantsMatchLockTable(t *testing.T) {
	for c := locktable.OK; c < locktable.Ignored; c++ {
		if got := wire.Code(c).String(); got != c.String() {
			t.Errorf("code %d is %q in the protocol and %q in the lock table", c, got, c)
		}
	}
	numbers := []struct{ name, wire, table any }{
		{"renewed", wire.Renewed, session.Renewed},
		{"not renewed", wire.NotRenewed, session.NotRenewed},
		{"ended", wire.Ended, session.Unknown},
		{"hold started", locktypes.HoldStarted, locktable.HoldStarted},
		{"hold ended", locktypes.HoldEnded, locktable.HoldEnded},
		{"wait started", locktypes.WaitStarted, locktable.WaitStarted},
		{"wait failed", locktypes.WaitFailed, locktable.WaitFailed},
		{"value set", locktypes.ValueSet, locktable.ValueSet},
		{"break started", locktypes.BreakStarted, locktable.BreakStarted},
		{"slots set", locktypes.SlotsSet, locktable.SlotsSet},
	}
	for _, n := range numbers {
		if fmt.Sprintf("%d", n.wire) != fmt.Sprintf("%d", n.table) {
			t.Errorf("%v is %d in the protocol and %d in the lock table", n.name, n.wire, n.table)
		}
	}
}

// TestLargestCommandFits checks that the largest command the lock table accepts fits in both an
// Acquire and a Forward.
func TestLargestCommandFits(t *testing.T) {
	names := make([]string, locktable.MaxNames)
	ackedWaits := make([]uint64, locktable.MaxAckedWaiters)
	for i := range names {
		names[i] = fmt.Sprintf("%02d%s", i, strings.Repeat("n", locktable.MaxNameLen-2))
		ackedWaits[i] = 1<<64 - 1
	}
	value, metadata := make([]byte, locktable.MaxValueLen), make([]byte, session.MaxMetadata)
	encodeFrame(t, &wire.Acquire{
		Request: wire.Request{AckedWaits: ackedWaits}, Names: names, Value: value, Metadata: metadata,
	})
	data := locktable.Encode(&locktable.Acquire{
		Seen: ackedWaits, Names: names, Value: value, Metadata: metadata,
		Wait: locktable.Forever,
	})
	encodeFrame(t, &wire.Forward{Commands: []wire.Command{{Data: data}}})
}

func readGolden(t testing.TB) []byte {
	t.Helper()
	text, err := os.ReadFile(goldenFile)
	if err != nil {
		t.Fatal(err)
	}
	return text
}

// encodeFrame returns the frame for m.
func encodeFrame(t testing.TB, m wire.Message) []byte {
	t.Helper()
	b, err := wire.Append(nil, m)
	if err != nil {
		t.Fatal(err)
	}
	return b
}
