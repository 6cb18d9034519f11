package wire_test

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"io"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
)

// Decoding may allocate maxAllocPerByte bytes per input byte, plus allocOverhead.
const (
	maxAllocPerByte = 32
	allocOverhead   = 64 << 10
)

// FuzzStream reads arbitrary bytes as a stream. It checks that allocation is bounded and that every
// decoded message survives a round trip.
func FuzzStream(f *testing.F) {
	var all []byte
	for line := range strings.Lines(string(readGolden(f))) {
		_, text, _ := strings.Cut(strings.TrimSpace(line), " ")
		b, err := hex.DecodeString(text)
		if err != nil {
			f.Fatal(err)
		}
		all = append(all, b...)
		f.Add(b)
	}
	f.Add(all)
	f.Add(encodeFrame(f, &wire.Acquire{Names: []string{"a"}, MinHold: 1}))
	readAll(f, all) // go-msgpack analyzes each type once per process, which is not a cost of the input.
	f.Fuzz(func(t *testing.T, stream []byte) {
		var messages []wire.Message
		used := bytesAllocated(func() { messages = readAll(t, stream) })
		if limit := uint64(maxAllocPerByte*len(stream) + allocOverhead); used > limit {
			t.Errorf("reading %d bytes allocated %d bytes, want at most %d", len(stream), used, limit)
		}
		for _, m := range messages {
			encoded, err := wire.Append(nil, m)
			if err != nil {
				t.Fatalf("re-encode %+v: %v", m, err)
			}
			got, err := wire.Decode(m.Type(), encoded[5:])
			if err != nil {
				t.Fatalf("decode re-encoded %+v: %v", m, err)
			}
			if diff := diffMessages(m, got); diff != "" {
				t.Fatalf("round trip mismatch (-want +got):\n%s", diff)
			}
		}
	})
}

// readAll returns the valid messages of known types in stream.
func readAll(t testing.TB, stream []byte) (messages []wire.Message) {
	r := wire.NewReader(bytes.NewReader(stream), wire.MaxFrameSize)
	for {
		m, err := r.Read()
		var bodyErr *wire.BodyError
		var formatErr *wire.FormatError
		switch {
		case errors.As(err, &bodyErr):
			if !errors.As(err, &formatErr) || formatErr.Problem == "" || formatErr.Message == "" {
				t.Fatalf("got error %v, want a FormatError with a message name and a problem", err)
			}
		case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, wire.ErrFraming):
			return messages
		case err != nil:
			t.Fatal(err)
		default:
			if _, ok := m.(*wire.Unknown); !ok {
				messages = append(messages, m)
			}
		}
	}
}

// FuzzMetadata checks that any input accepted by DecodeMetadata survives a round trip.
func FuzzMetadata(f *testing.F) {
	seed := wire.Metadata{Identity: "billing", Host: "h1", PID: 4711, Trace: bytes.Repeat([]byte{1}, 25)}
	b, err := seed.Encode()
	if err != nil {
		f.Fatal(err)
	}
	f.Add(b)
	f.Fuzz(func(t *testing.T, b []byte) {
		m, err := wire.DecodeMetadata(b)
		if err != nil {
			return
		}
		encoded, err := m.Encode()
		if err != nil {
			t.Fatalf("re-encode %+v: %v", m, err)
		}
		if got, err := wire.DecodeMetadata(encoded); err != nil || diffMessages(m, got) != "" {
			t.Fatalf("round trip of %+v: got %+v, %v", m, got, err)
		}
	})
}

// TestWorstCaseAllocation decodes messages with maximum-length lists of minimum-size elements,
// which allocate the most memory per input byte.
func TestWorstCaseAllocation(t *testing.T) {
	tier.Full(t)
	worst, worstType := 0.0, wire.Type(0)
	for _, example := range examples() {
		b := largestBody(t, example)
		// The first call includes go-msgpack's analysis of the types that no earlier test has used.
		got, err := wire.Decode(example.Type(), b)
		if err != nil {
			t.Fatal(err)
		}
		runtime.GC() // Two cycles empty the pool of buffers.
		runtime.GC()
		used := bytesAllocated(func() { got, err = wire.Decode(example.Type(), b) })
		if err != nil {
			t.Fatal(err)
		}
		if limit := uint64(maxAllocPerByte*len(b) + allocOverhead); used > limit {
			t.Errorf("decoding %v of %d bytes allocated %d bytes, want at most %d", got.Type(), len(b), used, limit)
		}
		if ratio := float64(used) / float64(len(b)); len(b) > 10_000 && ratio > worst {
			worst, worstType = ratio, example.Type()
		}
	}
	t.Logf("worst case: %.1f bytes allocated per input byte, for %v", worst, worstType)
}

// largestBody encodes a message of the same type as example, with lists that grow until they reach
// their limits or fill a frame. Starting at the limits would take gigabytes for nested lists.
func largestBody(t *testing.T, example wire.Message) (body []byte) {
	t.Helper()
	m := reflect.New(reflect.TypeOf(example).Elem()).Elem()
	for maxLen := 1; ; maxLen += maxLen/3 + 1 {
		fillLists(m, "", maxLen)
		b := encodeGeneric(t, withoutEmptyOptionals(m))
		if len(b) >= wire.MaxFrameSize || len(b) == len(body) {
			return body
		}
		body = b
	}
}

// withoutEmptyOptionals converts v to nested slices, in which structs lack their trailing optional
// fields that are zero.
func withoutEmptyOptionals(v reflect.Value) any {
	elements := []any{}
	switch {
	case v.Kind() == reflect.Struct:
		n := v.NumField()
		for n > 0 && isOptional(v.Type().Field(n-1)) && v.Field(n-1).IsZero() {
			n--
		}
		for i := range n {
			elements = append(elements, withoutEmptyOptionals(v.Field(i)))
		}
	case isList(v):
		for i := range v.Len() {
			elements = append(elements, withoutEmptyOptionals(v.Index(i)))
		}
	default:
		return v.Interface()
	}
	return elements
}

// TestUnknownFieldsDoNotAllocate decodes messages that consist mostly of unknown fields.
func TestUnknownFieldsDoNotAllocate(t *testing.T) {
	for name, element := range map[string][]byte{
		"nils":       {0xc0},
		"numbers":    {0xcd, 1, 2},
		"strings":    {0xa1, 'x'},
		"bins":       {0xc4, 1, 0},
		"arrays":     {0x90},
		"maps":       {0x81, 0xa1, 'k', 0xa1, 'v'},
		"nested":     {0x91, 0x91, 0x91, 0x91, 0xa1, 'x'},
		"extensions": {0xd4, 7, 1},
		"longer":     {0xc7, 3, 7, 1, 2, 3},
		"floats":     {0xca, 0, 0, 0, 0},
	} {
		n := wire.MaxFrameSize / 2 / len(element)
		body := binary.BigEndian.AppendUint32([]byte{0x93, 5, 0xc0, 0xdd}, uint32(n))
		body = append(body, bytes.Repeat(element, n)...)
		var m wire.Message
		var err error
		used := bytesAllocated(func() { m, err = wire.Decode(wire.TypeStatus, body) })
		if err != nil || diffMessages(&wire.Status{ID: 5}, m) != "" {
			t.Fatalf("%s: %+v, %v", name, m, err)
		}
		if used > allocOverhead {
			t.Errorf("decoding %d bytes of %s allocated %d bytes, want only the constant overhead",
				len(body), name, used)
		}
	}
}

// fillLists fills every list in v with zero elements, up to the field's limit or maxLen, whichever
// is less.
func fillLists(v reflect.Value, tag string, maxLen int) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			fillLists(v.Field(i), v.Type().Field(i).Tag.Get("wire"), maxLen)
		}
	case reflect.String:
		if strings.HasPrefix(tag, "=") {
			v.SetString(strings.Repeat("=", parseLimits(tag)[0]))
		}
	case reflect.Slice:
		if v.Type().Elem().Kind() == reflect.Uint8 {
			return
		}
		n := min(parseLimits(tag)[0], maxLen)
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			fillLists(v.Index(i), "", maxLen)
		}
	default:
	}
}
