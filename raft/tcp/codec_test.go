package tcp

import (
	"bytes"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/raft"
)

var compareEntries = cmp.Comparer(func(a, b raft.Entry) bool { return bytes.Equal(a.Bytes(), b.Bytes()) })

// sampleMessage returns a message of body's type with a distinct nonzero value in every field, so
// that tests detect omitted or swapped fields.
func sampleMessage(body raft.Body) raft.Message {
	next := uint64(0x0102030405060708)
	v := reflect.New(reflect.TypeOf(body)).Elem()
	var fill func(v reflect.Value)
	fill = func(v reflect.Value) {
		switch v.Kind() {
		case reflect.Bool:
			v.SetBool(true)
		case reflect.Uint64:
			v.SetUint(next)
			next += 0x0101
		case reflect.Struct:
			for _, field := range v.Fields() {
				fill(field)
			}
		case reflect.Slice: // filled in below
		default:
			panic(fmt.Sprintf("unsupported field kind %v", v.Kind()))
		}
	}
	fill(v)
	m := raft.Message{Term: 1 << 63}
	m.Body, _ = reflect.TypeAssert[raft.Body](v)
	if _, ok := m.Body.(raft.Relayed); ok {
		m.Body = raft.NewRelayed(relayedMessages()...)
	}
	if a, ok := m.Body.(raft.Append); ok {
		a.Entries = []raft.Entry{
			raft.NewEntry(raft.Position{Index: a.Prev.Index + 1, Term: a.Prev.Term}, raft.KindNoop, nil),
			raft.NewEntry(raft.Position{Index: a.Prev.Index + 2, Term: a.Prev.Term + 1},
				raft.KindCommand, []byte("data")),
		}
		m.Body = a
	}
	return m
}

// wireBodies lists every message type that has a wire encoding.
var wireBodies = []raft.Body{
	raft.Append{},
	raft.AppendReply{},
	raft.Heartbeat{},
	raft.HeartbeatReply{},
	raft.Vote{},
	raft.VoteReply{},
	raft.TimeoutNow{},
	raft.ReadIndex{},
	raft.ReadIndexReply{},
	raft.Relayed{},
	raft.Survey{},
}

// relayedMessages returns messages of several types. The first two share their entries.
func relayedMessages() []raft.Message {
	ms := []raft.Message{
		sampleMessage(raft.Append{}),
		sampleMessage(raft.Append{}),
		sampleMessage(raft.AppendReply{}),
		sampleMessage(raft.Heartbeat{}),
	}
	first, _ := ms[0].Body.(raft.Append)
	second, _ := ms[1].Body.(raft.Append)
	second.Entries = first.Entries
	second.Session++
	ms[1].Body = second
	for i := range ms {
		ms[i].From, ms[i].To = peerA, raft.PeerID{Node: raft.NodeID(i + 7), Incarnation: 5}
	}
	return ms
}

func mustEncode(tb testing.TB, m raft.Message) []byte {
	tb.Helper()
	b, err := appendMessage(nil, &m)
	if err != nil {
		tb.Fatal(err)
	}
	return b
}

// decodeStream decodes all message frames in b.
func decodeStream(b []byte, bufSize int) (ms []raft.Message, err error) {
	r := newFrameReader(bytes.NewReader(b), bufSize, maxFrameBytes)
	for {
		f, err := r.next()
		if errors.Is(err, io.EOF) {
			return ms, nil
		}
		if err != nil {
			return ms, err
		}
		m, err := decodeMessage(f)
		if err != nil {
			return ms, err
		}
		ms = append(ms, m)
	}
}

func TestCodecRoundTrip(t *testing.T) {
	var stream []byte
	var want []raft.Message
	for _, body := range wireBodies {
		for _, m := range []raft.Message{sampleMessage(body), {Term: 1, Body: body}} {
			b := mustEncode(t, m)
			if got := messageBytes(&m); got < len(b) {
				t.Errorf("%T: messageBytes = %d, want at least %d", body, got, len(b))
			}
			stream, want = append(stream, b...), append(want, m)
		}
	}
	for _, bufSize := range []int{16, 64, readBufferBytes} {
		got, err := decodeStream(stream, bufSize)
		if err != nil {
			t.Fatalf("buffer size %d: %v", bufSize, err)
		}
		if diff := cmp.Diff(want, got, compareEntries); diff != "" {
			t.Errorf("buffer size %d: messages differ (-want +got):\n%s", bufSize, diff)
		}
	}
}

// Boolean fields that share the flags byte must use different bits.
func TestBoolFieldsUseDistinctBits(t *testing.T) {
	for _, body := range wireBodies {
		for i := range reflect.TypeOf(body).NumField() {
			v := reflect.New(reflect.TypeOf(body)).Elem()
			if v.Field(i).Kind() != reflect.Bool {
				continue
			}
			v.Field(i).SetBool(true)
			var m raft.Message
			m.Body, _ = reflect.TypeAssert[raft.Body](v)
			got, err := decodeStream(mustEncode(t, m), readBufferBytes)
			if diff := cmp.Diff([]raft.Message{m}, got); diff != "" || err != nil {
				t.Errorf("messages differ (-want +got):\n%s\nerror: %v", diff, err)
			}
		}
	}
}

// Install has no wire encoding, because the receiving node creates it locally.
func TestInstallIsNotEncodable(t *testing.T) {
	for _, body := range []raft.Body{raft.Install{}, nil} {
		prefix := []byte("x")
		if b, err := appendMessage(prefix, &raft.Message{Body: body}); err == nil || string(b) != "x" {
			t.Errorf("%T: got buffer %q, error %v; want an unchanged buffer and an error", body, b, err)
		}
	}
}

// TestWireFormat compares the encoding with a golden file. Any change to the encoded bytes requires
// a new protocol version.
func TestWireFormat(t *testing.T) {
	var b strings.Builder
	for _, body := range wireBodies {
		m := sampleMessage(body)
		if r, ok := m.Body.(raft.HeartbeatReply); ok {
			r.WantsCommit = false // set only when no member runs a release that rejects it
			m.Body = r
		}
		fmt.Fprintf(&b, "%T\n%s", body, hex.Dump(mustEncode(t, m)))
	}
	h := hello{
		kind:    connSnapshot,
		cluster: testCluster,
		from:    peerA,
		to:      peerB,
		bootID:  0x0102030405060708,
		address: "host:7401",
	}
	fmt.Fprintf(&b, "hello\n%s", hex.Dump(h.encode()))
	identity := Identity{
		Cluster: testCluster,
		ID:      peerB,
		Boot:    7,
		Status:  Status{Empty: true, Detail: []byte("detail")},
	}
	resp := helloResponse{code: CodeClone, reason: "reason", identity: identity}
	fmt.Fprintf(&b, "hello response\n%s", hex.Dump(resp.encode()))
	fmt.Fprintf(&b, "snapshot\n%s", hex.Dump(encodeStream(t, []byte("the data"))))
	fmt.Fprintf(&b, "snapshot result\n%s", hex.Dump(encodeResult(errors.New("no"))))
	golden := filepath.Join("testdata", "wire.golden")
	if os.Getenv("REWRITE") != "" {
		if err := os.WriteFile(golden, []byte(b.String()), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(golden)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), b.String()); diff != "" {
		t.Errorf("wire format changed; run with REWRITE=1 to update the golden file (-want +got):\n%s", diff)
	}
}

// The decoder rejects entries with an invalid size, index, term or checksum before they reach the
// core.
func TestDecodeInvalidAppend(t *testing.T) {
	entry := func(index raft.Index, term raft.Term) raft.Entry {
		return raft.NewEntry(raft.Position{Index: index, Term: term}, raft.KindCommand, []byte("data"))
	}
	encode := func(term raft.Term, entries ...raft.Entry) []byte {
		return mustEncode(t,
			raft.Message{Term: term, Body: raft.Append{Prev: raft.Position{Index: 5, Term: 2}, Entries: entries}})
	}
	corrupt := encode(3, entry(6, 3), entry(7, 3))
	corrupt[len(corrupt)-1] ^= 1
	badCount := encode(3, entry(6, 3))
	badCount[frameHeaderBytes+appendHeaderBytes-1] = 0xff
	trailing := encode(3, entry(6, 3))
	trailing[0]++
	trailing = append(trailing, 0)
	tests := []struct {
		name, want string
		frame      []byte
	}{
		{"valid", "", encode(3, entry(6, 2), entry(7, 3))},
		{"gap", "entry 2 of 2 at {8 3} cannot follow {6 2}", encode(3, entry(6, 2), entry(8, 3))},
		{"overlap", "entry 1 of 1 at {5 2} cannot follow {5 2}", encode(3, entry(5, 2))},
		{"decreasing term", "entry 2 of 2 at {7 2} cannot follow {6 3}", encode(3, entry(6, 3), entry(7, 2))},
		{"future term", "in term 3", encode(3, entry(6, 4))},
		{"corrupt", "entry 2 of 2: raft: bad entry: checksum", corrupt},
		{"count", "entry count 4278190081 is too large", badCount},
		{"trailing", "malformed raft.Append", trailing},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			_, err := decodeStream(test.frame, readBufferBytes)
			if test.want == "" && err != nil ||
				test.want != "" && (!errors.Is(err, errFrame) || !strings.Contains(err.Error(), test.want)) {
				t.Errorf("got error %v, want %q", err, test.want)
			}
		})
	}
}

// The reader allocates memory as data arrives, so a large length prefix alone cannot cause a large
// allocation.
func TestLargeFrameAllocatesIncrementally(t *testing.T) {
	header := appendFrameHeader(nil, frameAppend, maxFrameBytes-1)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	if _, err := decodeStream(header, 16); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Fatalf("got error %v, want ErrUnexpectedEOF", err)
	}
	runtime.ReadMemStats(&after)
	if n := after.TotalAlloc - before.TotalAlloc; n > 2*initialBodyBytes {
		t.Errorf("allocated %d bytes for a frame header alone, want at most 2*initialBodyBytes", n)
	}
	largeMessage := sampleMessage(raft.Append{})
	a := bodyAs[raft.Append](largeMessage)
	last := a.Entries[1].Position()
	for i := range raft.Index(5) {
		pos := raft.Position{Index: last.Index + 1 + i, Term: last.Term}
		a.Entries = append(a.Entries, raft.NewEntry(pos, raft.KindCommand, randomBytes(raft.MaxDataBytes)))
	}
	largeMessage.Body = a
	ms, err := decodeStream(mustEncode(t, largeMessage), readBufferBytes)
	if diff := cmp.Diff([]raft.Message{largeMessage}, ms, compareEntries); diff != "" || err != nil {
		t.Errorf("large frame changed in a round trip (error: %v)", err)
	}
}

// Decoded entries remain valid when later frames overwrite the read buffer.
func TestEntriesDoNotAliasReadBuffer(t *testing.T) {
	first := newAppend(peerA, peerB, 1, 10)
	second := newAppend(peerA, peerB, 1, 10)
	second.Body = raft.Append{
		Entries: []raft.Entry{raft.NewEntry(raft.Position{Index: 1, Term: 1}, raft.KindCommand, []byte("0123456789"))},
	}
	got, err := decodeStream(append(mustEncode(t, first), mustEncode(t, second)...), 128)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(first.Body, got[0].Body, compareEntries); diff != "" {
		t.Error(diff)
	}
}

// The decoder rejects Relayed frames that are nested or truncated, or that share entries
// incorrectly.
func TestDecodeInvalidRelayed(t *testing.T) {
	entries := []raft.Entry{raft.NewEntry(raft.Position{Index: 6, Term: 2}, raft.KindCommand, []byte("data"))}
	message := func(prev raft.Index, entries []raft.Entry) raft.Message {
		return raft.Message{
			From: peerA,
			To:   peerB,
			Term: 3,
			Body: raft.Append{Prev: raft.Position{Index: prev, Term: 2}, Entries: entries},
		}
	}
	relayed := func(ms ...raft.Message) []byte {
		return mustEncode(t, raft.Message{Body: raft.NewRelayed(ms...)})
	}
	// The first inner frame starts after the outer term and the From, To, flag and checksum fields.
	const flagOffset, innerOffset = frameHeaderBytes + 8 + 2*16, frameHeaderBytes + 8 + relayedHeaderBytes
	noPrevious := relayed(message(5, nil))
	noPrevious[flagOffset] = flag1
	nested := relayed(message(5, nil))
	nested[innerOffset+4] = byte(frameRelayed)
	short := relayed(message(5, nil))
	short[innerOffset]++
	valid := relayed(message(5, entries), message(5, entries), message(5, nil))
	valid[len(valid)-(frameHeaderBytes+appendHeaderBytes)-5] = flag1
	wrongPrev := relayed(message(5, entries), message(4, nil))
	wrongPrev[len(wrongPrev)-(frameHeaderBytes+appendHeaderBytes)-5] = flag1
	tests := []struct {
		name, want string
		frame      []byte
	}{
		{"valid", "", valid},
		{"no previous message", "message 0: invalid shared-entries flag", noPrevious},
		{"nested", "message 0 is a nested Relayed", nested},
		{"short", "message 0 has an invalid length", short},
		{"different log position", "message 1: previous message has no matching entries", wrongPrev},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			_, err := decodeStream(test.frame, readBufferBytes)
			if test.want == "" && err != nil ||
				test.want != "" && (!errors.Is(err, errFrame) || !strings.Contains(err.Error(), test.want)) {
				t.Errorf("got error %v, want %q", err, test.want)
			}
		})
	}
}
