package wire_test

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"runtime"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// rawFrame returns a frame with the given type and body, without validating either.
func rawFrame(typ wire.Type, body ...byte) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(body)+1))
	return append(append(b, byte(typ)), body...)
}

// TestReadContinuesAfterInvalidBody checks that invalid bodies and unknown types do not affect the
// following frames.
func TestReadContinuesAfterInvalidBody(t *testing.T) {
	want := &wire.Status{ID: 77}
	stream := bytes.Join([][]byte{
		rawFrame(wire.TypeStatus, 0x92, 5, 0xc0, 0xc0), // trailing byte
		rawFrame(wire.TypeStatus, 0x92, 0xa1, 'x', 0xc0),
		rawFrame(0x3f, 0x91, 6),          // unknown request
		rawFrame(0x3f, 0x80),             // unknown request without an ID
		rawFrame(0x5f, 0x91, 0xc1, 0xc1), // unknown event, whose body is not validated
		encodeFrame(t, want),
	}, nil)
	r := wire.NewReader(iotest.OneByteReader(bytes.NewReader(stream)), wire.MaxFrameSize)

	expectBodyError := func(typ wire.Type, id uint64, text string) {
		t.Helper()
		_, err := r.Read()
		var body *wire.BodyError
		if !errors.As(err, &body) || body.Type != typ || body.ID != id || !body.IsRequest() ||
			!strings.Contains(err.Error(), text) {
			t.Errorf("got %v, want a BodyError for request %d containing %q", err, id, text)
		}
	}
	expectUnknown := func(typ wire.Type, id uint64, isRequest bool) {
		t.Helper()
		m, err := r.Read()
		u, ok := m.(*wire.Unknown)
		if err != nil || !ok || u.Type() != typ || u.ID != id || u.IsRequest() != isRequest {
			t.Errorf("got %+v, %v, want an Unknown of %v with ID %d", m, err, typ, id)
		}
		if _, err := wire.Append(nil, m); err == nil {
			t.Error("Append of an Unknown succeeded, want an error")
		}
	}
	expectBodyError(wire.TypeStatus, 5, "Status at offset 3: 1 trailing bytes")
	expectBodyError(wire.TypeStatus, 0, "Status.id at offset 1: expected a non-negative integer")
	expectUnknown(0x3f, 6, true)
	expectBodyError(0x3f, 0, "unknown request type without an ID")
	expectUnknown(0x5f, 0, false)
	if m, err := r.Read(); err != nil || diffMessages(want, m) != "" {
		t.Errorf("last frame: got %+v, %v, want the Status request", m, err)
	}
	if _, err := r.Read(); !errors.Is(err, io.EOF) {
		t.Errorf("end of stream: got %v, want io.EOF", err)
	}
}

// TestFramingErrors checks invalid frame lengths, other protocols and truncated frames.
func TestFramingErrors(t *testing.T) {
	for text, stream := range map[string]string{
		"length 0 is not between 2 and 1024":          "\x00\x00\x00\x00\x10",
		"length 1 is not between 2 and 1024":          "\x00\x00\x00\x01\x10\x90",
		"length 1025 is not between 2 and 1024":       "\x00\x00\x04\x01\x10",
		"length 4294967295 is not between 2 and 1024": "\xff\xff\xff\xff\x10",
		"2 and 1024 (looks like an HTTP request)":     "GET / HTTP/1.1\r\n",
		"2 and 1024 (looks like an HTTP response)":    "HTTP/1.1 400 Bad Request\r\n",
		"2 and 1024 (looks like TLS)":                 "\x16\x03\x01\x02\x00\x01\x00",
	} {
		r := wire.NewReader(strings.NewReader(stream), 1024)
		for range 2 {
			if _, err := r.Read(); !errors.Is(err, wire.ErrFraming) || !strings.Contains(err.Error(), text) {
				t.Errorf("read %q: got %v, want ErrFraming containing %q", stream, err, text)
			}
		}
	}
	frame := encodeFrame(t, examples()[0])
	for n := 1; n < len(frame); n++ {
		r := wire.NewReader(bytes.NewReader(frame[:n]), wire.MaxHelloSize)
		if _, err := r.Read(); !errors.Is(err, io.ErrUnexpectedEOF) {
			t.Errorf("frame truncated to %d of %d bytes: got %v, want io.ErrUnexpectedEOF", n, len(frame), err)
		}
	}
	if _, err := wire.NewReader(bytes.NewReader(frame), 16).Read(); !errors.Is(err, wire.ErrFraming) {
		t.Errorf("oversized frame: got %v, want ErrFraming", err)
	}
}

// TestReadResumesAfterTimeout injects a timeout before every byte of a frame.
func TestReadResumesAfterTimeout(t *testing.T) {
	want := examples()[7]
	r := wire.NewReader(&timeoutReader{data: encodeFrame(t, want)}, wire.MaxFrameSize)
	for timeouts := 0; ; timeouts++ {
		m, err := r.Read()
		if errors.Is(err, os.ErrDeadlineExceeded) {
			continue
		}
		if err != nil || diffMessages(want, m) != "" || timeouts < 100 {
			t.Fatalf("after %d timeouts: got %+v, %v, want the original message after at least 100 timeouts",
				timeouts, m, err)
		}
		return
	}
}

// timeoutReader alternates between returning a timeout and returning one byte.
type timeoutReader struct {
	data    []byte
	timeout bool
}

func (r *timeoutReader) Read(b []byte) (int, error) {
	if r.timeout = !r.timeout; r.timeout {
		return 0, os.ErrDeadlineExceeded
	}
	n := copy(b[:1], r.data)
	r.data = r.data[n:]
	return n, nil
}

// TestReaderIgnoresDeclaredLength checks that a Reader allocates in proportion to the data
// received, even if the header declares a large frame.
func TestReaderIgnoresDeclaredLength(t *testing.T) {
	const streams, sent = 1000, 600
	partial := append(rawFrame(wire.TypeAcquire, make([]byte, wire.MaxFrameSize-1)...)[:5], make([]byte, sent-5)...)
	readers := make([]*wire.Reader, streams)
	used := bytesAllocated(func() {
		for i := range readers {
			readers[i] = wire.NewReader(bytes.NewReader(partial), wire.MaxFrameSize)
			if _, err := readers[i].Read(); !errors.Is(err, io.ErrUnexpectedEOF) {
				t.Fatal(err)
			}
		}
	})
	if limit := uint64(streams * (3*sent + 1024)); used > limit {
		t.Errorf("%d readers allocated %d bytes, want at most %d", streams, used, limit)
	}
	runtime.KeepAlive(readers)
}

// TestDecodeCopiesData checks that a decoded message does not alias the input.
func TestDecodeCopiesData(t *testing.T) {
	for _, m := range examples() {
		b := encodeFrame(t, m)
		got, err := wire.Decode(m.Type(), b[5:])
		if err != nil {
			t.Fatal(err)
		}
		for i := range b {
			b[i] = 0xff
		}
		if diff := diffMessages(m, got); diff != "" {
			t.Errorf("%v changed when the input was overwritten (-want +got):\n%s", m.Type(), diff)
		}
	}
}

// TestUnknownFields checks that Decode skips extra fields in messages and nested structs up to the
// depth limit, and rejects missing fields.
func TestUnknownFields(t *testing.T) {
	extraField := []byte{
		0x94,                                          // array of four elements
		0x81, 0xa1, 'k', 0xcb, 0, 0, 0, 0, 0, 0, 0, 0, // map with a float value
		0xc7, 2, 5, 1, 2, // ext 8
		0xc4, 1, 9, // bin 8
		0xd6, 0, 1, 2, 3, 4, // fixext 4
	}
	body := []byte{0x95, 0x93, 0xc4, 16}
	body = append(body, bytes.Repeat([]byte{7}, 16)...)
	body = append(body, 9)
	body = append(body, extraField...)
	body = append(body, 3, 0, 0xc2)
	body = append(body, extraField...)
	m, err := wire.Decode(wire.TypeKeepAlive, body)
	want := &wire.KeepAlive{Session: wire.Ref{ID: filledID(7), Index: 9}, Number: 3}
	if err != nil || diffMessages(want, m) != "" {
		t.Errorf("got %+v, %v, want the KeepAlive without the extra fields", m, err)
	}
	for nested := 1; nested < 12; nested++ {
		deep := append([]byte{0x93, 5, 0xc0}, bytes.Repeat([]byte{0x91}, nested)...)
		_, err := wire.Decode(wire.TypeStatus, append(deep, 1))
		var formatErr *wire.FormatError
		if ok := nested+2 <= 8; ok != (err == nil) || !ok && !errors.As(err, &formatErr) {
			t.Errorf("unknown field with %d nested arrays: got error %v, want a FormatError only beyond depth 8",
				nested, err)
		}
	}
	if _, err := wire.Decode(wire.TypeStatus, []byte{0x91, 5}); err == nil {
		t.Error("Decode succeeded without a required field, want an error")
	}
}

// TestOptionalFields checks that missing optional fields decode as zero values, and that a missing
// required field is an error.
func TestOptionalFields(t *testing.T) {
	body := []byte{0x9a, 12, 1, 2, 3, 4, 5, 6, 7, 8, 0xa1, 'x'}
	m, err := wire.Decode(wire.TypeStatusReply, body)
	if err != nil {
		t.Fatal(err)
	}
	want := &wire.StatusReply{
		ID:       12,
		Index:    1,
		Clock:    2,
		Node:     3,
		Leader:   4,
		Term:     5,
		Commit:   6,
		Locks:    7,
		Sessions: 8,
		Agent:    "x",
	}
	if diff := diffMessages(want, m); diff != "" {
		t.Errorf("decoded message mismatch (-want +got):\n%s", diff)
	}
	if m, err := wire.Decode(wire.TypeStatusReply, append([]byte{0x99}, body[1:len(body)-2]...)); err == nil {
		t.Errorf("missing agent field: got %+v, want an error", m)
	}
}

// TestNumberFormats checks that integers are accepted in every MessagePack number format, and that
// negative, fractional and out-of-range values are rejected.
func TestNumberFormats(t *testing.T) {
	for _, number := range [][]byte{
		{5},
		{0xcc, 5},
		{0xcd, 0, 5},
		{0xce, 0, 0, 0, 5},
		{0xcf, 0, 0, 0, 0, 0, 0, 0, 5},
		{0xd0, 5},
		{0xd1, 0, 5},
		{0xd2, 0, 0, 0, 5},
		{0xd3, 0, 0, 0, 0, 0, 0, 0, 5},
		binary.BigEndian.AppendUint32([]byte{0xca}, math.Float32bits(5)),
		encodeFloat(5),
	} {
		m, err := wire.Decode(wire.TypeNoQuorum, append([]byte{0x91}, number...))
		if err != nil || diffMessages(&wire.NoQuorum{Elapsed: 5}, m) != "" {
			t.Errorf("% x: %+v, %v", number, m, err)
		}
		m, err = wire.Decode(wire.TypeStatus, append(append([]byte{0x92}, number...), 0xc0))
		if err != nil || diffMessages(&wire.Status{ID: 5}, m) != "" {
			t.Errorf("% x: %+v, %v", number, m, err)
		}
	}
	for _, number := range [][]byte{
		{0xff},
		{0xd0, 0x80},
		{0xd3, 0x80, 0, 0, 0, 0, 0, 0, 0},
		{0xcf, 0x80, 0, 0, 0, 0, 0, 0, 0},
		{0xcb, 0, 0},
		encodeFloat(0.5), encodeFloat(-1), encodeFloat(1 << 64), encodeFloat(math.Inf(1)), encodeFloat(math.NaN()),
	} {
		if m, err := wire.Decode(wire.TypeNoQuorum, append([]byte{0x91}, number...)); err == nil {
			t.Errorf("decode % x as a duration: got %+v, want an error", number, m)
		}
	}
}

func encodeFloat(f float64) []byte {
	return binary.BigEndian.AppendUint64([]byte{0xcb}, math.Float64bits(f))
}

// TestLargeFloats checks large numbers from clients that have only floats. Such clients send
// Forever as 2^63.
func TestLargeFloats(t *testing.T) {
	for f, want := range map[float64]uint64{1 << 32: 1 << 32, 1<<53 - 1: 1<<53 - 1, 1 << 63: 1 << 63} {
		m, err := wire.Decode(wire.TypeStatus, append(append([]byte{0x92}, encodeFloat(f)...), 0xc0))
		if err != nil || diffMessages(&wire.Status{ID: want}, m) != "" {
			t.Errorf("%v: %+v, %v", f, m, err)
		}
	}
	if m, err := wire.Decode(wire.TypeNoQuorum, append([]byte{0x91}, encodeFloat(1<<63)...)); err != nil ||
		diffMessages(&wire.NoQuorum{Elapsed: wire.Forever}, m) != "" {
		t.Errorf("decode 2^63 as a duration: got %+v, %v, want Forever", m, err)
	}
}

// TestVersionNegotiation checks that Hello.Version returns the newest common version, or an error.
func TestVersionNegotiation(t *testing.T) {
	for _, c := range []struct {
		magic                  string
		minVersion, maxVersion uint64
		ok                     bool
	}{
		{"lockd", 1, 1, true},
		{"lockd", 0, 9, true},
		{"lockd", 2, 9, false},
		{"lockd", 0, 0, false},
		{"lockd", 1, 0, false},
		{"locke", 1, 1, false},
	} {
		v, err := (&wire.Hello{Magic: c.magic, MinVersion: c.minVersion, MaxVersion: c.maxVersion}).Version()
		if c.ok != (err == nil && v == 1) {
			t.Errorf("%+v: got version %d, error %v", c, v, err)
		}
	}
}

// TestMetadata checks that metadata survives a round trip, and that other formats are rejected.
func TestMetadata(t *testing.T) {
	want := wire.Metadata{Identity: "billing", Host: "h1", PID: 4711, Trace: bytes.Repeat([]byte{1}, 25)}
	b, err := want.Encode()
	if err != nil {
		t.Fatal(err)
	}
	if m, err := wire.DecodeMetadata(b); err != nil || diffMessages(want, m) != "" {
		t.Errorf("round trip: got %+v, %v, want the original metadata", m, err)
	}
	long := wire.Metadata{Host: strings.Repeat("h", 257)}
	if _, err := long.Encode(); err == nil || !strings.Contains(err.Error(), "Metadata.host") {
		t.Errorf("oversized host: got %v, want an error for Metadata.host", err)
	}
	for _, b := range [][]byte{nil, []byte("plain text"), {0x90}, make([]byte, wire.MaxMetadata+1)} {
		if _, err := wire.DecodeMetadata(b); err == nil {
			t.Errorf("DecodeMetadata(% x) succeeded, want an error", b[:min(len(b), 8)])
		}
	}
}

// TestMalformedBodies checks that Decode rejects invalid bodies with the right error, and without
// large allocations even if a body declares a huge length.
func TestMalformedBodies(t *testing.T) {
	nils := bytes.Repeat([]byte{0xc0}, wire.MaxFrameSize-16)
	for _, tt := range []struct {
		name string
		typ  wire.Type
		body []byte
		text string
	}{
		{
			"huge array", wire.TypeDisconnected,
			[]byte{0x91, 0xdd, 0xff, 0xff, 0xff, 0xff},
			".sessions at offset 1: array has 4294967295 elements",
		},
		{
			"huge string", wire.TypeGoodbye,
			[]byte{0x92, 1, 0xdb, 0xff, 0xff, 0xff, 0xff},
			".text at offset 2: string has 4294967295 bytes",
		},
		{"truncated string", wire.TypeGoodbye, []byte{0x92, 1, 0xd9, 200, 'x'}, "expected 200 bytes, found 1"},
		{
			"nil instead of struct", wire.TypeDisconnected,
			append([]byte{0x91, 0xdc, 0x40, 0x00}, nils...),
			".sessions[0] at offset 4: expected an array",
		},
		{
			"empty structs", wire.TypeDisconnected,
			append([]byte{0x91, 0xdc, 0x40, 0x00}, bytes.Repeat([]byte{0x90}, 1<<14)...),
			".sessions[0] at offset 4: array has 0 elements",
		},
		{
			"huge array in unknown field", wire.TypeStatus,
			[]byte{0x93, 1, 0xc0, 0xdd, 0xff, 0xff, 0xff, 0xff},
			"truncated value",
		},
		{
			"huge map in unknown field", wire.TypeStatus,
			[]byte{0x93, 1, 0xc0, 0xdf, 0xff, 0xff, 0xff, 0xff},
			"truncated value",
		},
		{"reserved format byte", wire.TypeStatus, []byte{0x93, 1, 0xc0, 0xc1}, "invalid format byte"},
		{"invalid UTF-8", wire.TypeGoodbye, []byte{0x92, 1, 0xa1, 0xff}, "invalid UTF-8"},
		{"bin instead of string", wire.TypeGoodbye, []byte{0x92, 1, 0xc4, 1, 'x'}, "expected a string"},
		{"string instead of bin", wire.TypeCheckTokens, []byte{0x93, 1, 0xa0, 0x90}, "expected a bin"},
		{
			"short trace context", wire.TypeStatus,
			[]byte{0x92, 1, 0xc4, 1, 0},
			".trace at offset 2: bin has 1 bytes, expected 25",
		},
		{"map instead of array", wire.TypeStatus, []byte{0x82, 1, 1, 2, 2}, "Status at offset 0: expected an array"},
		{
			"number out of range", wire.TypeGoodbye,
			[]byte{0x92, 0xce, 0, 1, 0, 0, 0xa0},
			".code at offset 1: value 65536 exceeds the maximum of 65535",
		},
		{"empty body", wire.TypeStatus, nil, "expected an array"},
	} {
		used := bytesAllocated(func() {
			if m, err := wire.Decode(tt.typ, tt.body); err == nil || !strings.Contains(err.Error(), tt.text) {
				t.Errorf("%s: got %+v, %v, want an error containing %q", tt.name, m, err, tt.text)
			}
		})
		if used > 64<<10 { // allow for background allocations by the runtime
			t.Errorf("%s: allocated %d bytes, want at most 64 KiB", tt.name, used)
		}
	}
}

// bytesAllocated returns the number of bytes allocated while f runs.
func bytesAllocated(f func()) uint64 {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	f()
	runtime.ReadMemStats(&after)
	return after.TotalAlloc - before.TotalAlloc
}

// TestDurationsAreNanoseconds checks the unit of encoded durations.
func TestDurationsAreNanoseconds(t *testing.T) {
	b := encodeFrame(t, &wire.NoQuorum{Elapsed: time.Millisecond})
	if got := fmt.Sprintf("%x", b[5:]); got != "91ce000f4240" {
		t.Errorf("encode 1ms: got %s, want 91ce000f4240", got)
	}
}

// TestReadAhead checks that a Reader with a read-ahead size reads a backlog of small frames in
// large pieces, and never exceeds that size.
func TestReadAhead(t *testing.T) {
	const frames, readAhead = 5000, 8 << 10
	var stream []byte
	for id := range uint64(frames) {
		stream = append(stream, encodeFrame(t, &wire.Reply{ID: id})...)
	}
	src := &countingReader{src: bytes.NewReader(stream)}
	r := wire.NewReader(src, wire.MaxFrameSize)
	r.SetReadAhead(readAhead)
	for id := range uint64(frames) {
		m, err := r.Read()
		if reply, ok := m.(*wire.Reply); !ok || reply.ID != id {
			t.Fatalf("Read = %+v, %v, want reply %d", m, err, id)
		}
	}
	if want := len(stream)/readAhead + 6; src.reads > want || src.largest > readAhead {
		t.Errorf("got %d reads of up to %d bytes, want at most %d of up to %d", src.reads, src.largest, want, readAhead)
	}
}

// A countingReader records the number of reads and the size of the largest buffer.
type countingReader struct {
	src            io.Reader
	reads, largest int
}

func (r *countingReader) Read(b []byte) (int, error) {
	r.reads++
	r.largest = max(r.largest, len(b))
	return r.src.Read(b)
}
