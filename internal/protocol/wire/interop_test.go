package wire_test

import (
	"bytes"
	"errors"
	"math"
	"reflect"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/hashicorp/go-msgpack/v2/codec"
	"pgregory.net/rapid"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// FuzzFrequent checks that the hand-written methods decode and encode exactly as go-msgpack does.
func FuzzFrequent(f *testing.F) {
	types := frequentTypes()
	for i, typ := range types {
		bodies := rapid.Custom(func(t *rapid.T) []byte { return randomForeignBody(t, reflect.New(typ).Elem()) })
		for seed := range 40 {
			f.Add(uint8(i), bodies.Example(seed))
		}
	}
	f.Fuzz(func(t *testing.T, i uint8, body []byte) {
		typ := types[int(i)%len(types)]
		got, _ := reflect.TypeAssert[wire.Frequent](reflect.New(typ))
		want, _ := reflect.TypeAssert[wire.Frequent](reflect.New(typ))
		err := wire.DecodeBothWays(body, got, want)
		if _, isInvalid := errors.AsType[*wire.FormatError](err); isInvalid {
			return
		}
		if err != nil {
			t.Fatalf("go-msgpack rejected a valid %v: %v", typ, err)
		}
		if !reflect.DeepEqual(want, got) {
			t.Fatalf("frequent_decode.go decodes %v differently (-go-msgpack +own):\n%s", typ, cmp.Diff(want, got))
		}
		checkEncodings(t, got)
	})
}

// TestFrequentEncodings covers what decoded messages cannot: slices that are empty but not nil.
func TestFrequentEncodings(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		v := reflect.New(rapid.SampledFrom(frequentTypes()).Draw(t, "type"))
		fillRandom(t, v.Elem(), "")
		m, _ := reflect.TypeAssert[wire.Frequent](v)
		checkEncodings(t, m)
	})
}

func checkEncodings(t rapid.TB, m wire.Frequent) {
	own, library, err := wire.EncodeBothWays(m)
	if err != nil || !bytes.Equal(own, library) {
		t.Fatalf("frequent_encode.go encodes %T differently:\nown        %x\ngo-msgpack %x, %v", m, own, library, err)
	}
}

// frequentTypes returns the struct types that have hand-written methods.
func frequentTypes() []reflect.Type {
	types := []reflect.Type{reflect.TypeFor[wire.Metadata]()}
	for t := range 256 {
		if m, ok := wire.New(wire.Type(t)).(wire.Frequent); ok {
			types = append(types, reflect.TypeOf(m).Elem())
		}
	}
	return types
}

// TestForeignEncodings decodes messages of every type as other languages and versions encode them.
// Unlike the round trip tests, it distinguishes nil slices from empty ones.
func TestForeignEncodings(t *testing.T) {
	for _, example := range examples() {
		typ := reflect.TypeOf(example).Elem()
		for seed := range 5 {
			want := reflect.New(typ)
			body := rapid.Custom(func(t *rapid.T) []byte { return randomForeignBody(t, want.Elem()) }).Example(seed)
			got, err := wire.Decode(example.Type(), body)
			if err != nil {
				t.Fatalf("seed %d: decode %v: %v", seed, typ, err)
			}
			clear(body) // The message must not alias it.
			if diff := cmp.Diff(want.Interface(), got); diff != "" {
				t.Fatalf("seed %d: decoded %v differs (-want +got):\n%s", seed, typ, diff)
			}
		}
	}
}

// randomForeignBody returns a random valid body for the struct v, and sets v to its decoded value.
func randomForeignBody(t *rapid.T, v reflect.Value) []byte {
	v.SetZero()
	fillRandom(t, v, "")
	return encodeGeneric(t, foreignValue(t, v))
}

// unknownFields has values that a later version could append to a struct.
var unknownFields = []any{
	nil,
	-1,
	"text",
	0.5,
	[]any{}, // elements could exceed the maximum depth
	map[string]any{},
	codec.RawExt{Tag: 0xff, Data: []byte{1}}, // not a valid timestamp, although it has that tag
}

// foreignValue converts v to nested slices, with random use of the freedoms in the protocol: floats,
// two forms of empty lists, omitted optional fields and unknown fields. It changes v to match.
func foreignValue(t *rapid.T, v reflect.Value) any {
	switch {
	case v.Kind() == reflect.Struct:
		return foreignStruct(t, v)
	case v.Kind() == reflect.Slice && v.Len() == 0:
		v.SetZero()
		forms := []any{nil, reflect.MakeSlice(v.Type(), 0, 0).Interface()}
		return rapid.SampledFrom(forms).Draw(t, "empty")
	case isList(v):
		var elements []any
		for i := range v.Len() {
			elements = append(elements, foreignValue(t, v.Index(i)))
		}
		return elements
	case v.CanUint() && rapid.Bool().Draw(t, "float"):
		v.SetUint(v.Uint() % (1 << 24)) // the precision of a float32
		return float32(v.Uint())
	case v.CanInt() && rapid.Bool().Draw(t, "float"):
		v.SetInt(rapid.SampledFrom([]int64{v.Int() % (1 << 53), math.MaxInt64}).Draw(t, "duration"))
		return float64(v.Int())
	default:
		return v.Interface()
	}
}

func foreignStruct(t *rapid.T, v reflect.Value) []any {
	fields := []any{}
	for i := range v.NumField() {
		if isOptional(v.Type().Field(i)) && rapid.IntRange(0, 5).Draw(t, "omit") == 5 {
			for j := i; j < v.NumField(); j++ {
				v.Field(j).SetZero()
			}
			return fields
		}
		fields = append(fields, foreignValue(t, v.Field(i)))
	}
	return append(fields, rapid.SliceOfN(rapid.SampledFrom(unknownFields), 0, 2).Draw(t, "unknown")...)
}

func isOptional(f reflect.StructField) bool { return f.Tag.Get("optional") != "" }

func isList(v reflect.Value) bool {
	return v.Kind() == reflect.Slice && v.Type().Elem().Kind() != reflect.Uint8
}

// encodeGeneric encodes v without a schema. Durations use the signed integer formats.
func encodeGeneric(t rapid.TB, v any) (body []byte) {
	if err := codec.NewEncoderBytes(&body, &codec.MsgpackHandle{WriteExt: true}).Encode(v); err != nil {
		t.Fatal(err)
	}
	return body
}
