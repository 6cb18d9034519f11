package wire_test

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"reflect"
	"strconv"
	"strings"
	"testing"
	"testing/iotest"

	"pgregory.net/rapid"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/frames"
)

// TestRandomMessagesRoundTrip writes random messages of every type to a stream and reads them back,
// sometimes with short reads.
func TestRandomMessagesRoundTrip(t *testing.T) {
	types := examples()
	rapid.Check(t, func(t *rapid.T) {
		var stream bytes.Buffer
		w := frames.NewWriter(&stream)
		var sent []wire.Message
		for range rapid.IntRange(1, 4).Draw(t, "messages") {
			m := randomMessage(t, reflect.TypeOf(rapid.SampledFrom(types).Draw(t, "type")).Elem())
			switch err := w.Write(m); {
			case err == nil:
				sent = append(sent, m)
			case !errors.Is(err, wire.ErrFrameTooLarge):
				t.Fatalf("write %v: %v", m.Type(), err)
			}
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		var src io.Reader = &stream
		if rapid.Bool().Draw(t, "pieces") {
			src = iotest.HalfReader(src)
		}
		r := wire.NewReader(src, wire.MaxFrameSize)
		for _, m := range sent {
			got, err := r.Read()
			if err != nil {
				t.Fatal(err)
			}
			if diff := diffMessages(m, got); diff != "" {
				t.Fatalf("round trip mismatch (-want +got):\n%s", diff)
			}
		}
		if _, err := r.Read(); !errors.Is(err, io.EOF) {
			t.Fatalf("read after the last message: got %v, want io.EOF", err)
		}
	})
}

// TestAppendEnforcesLimits makes each field of each example invalid in turn, and checks that Append
// returns an error that names the field.
func TestAppendEnforcesLimits(t *testing.T) {
	var tested int
	for _, m := range examples() {
		forEachViolation(reflect.ValueOf(m).Elem(), "", func(path string) {
			tested++
			_, err := wire.Append(nil, m)
			var formatErr *wire.FormatError
			if !errors.As(err, &formatErr) || formatErr.Message != m.Type().String() || formatErr.Path != path {
				t.Errorf("invalid %v%s: got %v, want a FormatError for that field", m.Type(), path, err)
			}
		})
	}
	if tested < 60 {
		t.Errorf("tested %d limits, want at least 60", tested)
	}
}

// forEachViolation makes each constrained field of v invalid in turn, calls check with the path of
// the field, and restores the field.
func forEachViolation(v reflect.Value, path string, check func(path string)) {
	switch v.Kind() {
	case reflect.Struct:
		for i := range v.NumField() {
			f := v.Field(i)
			fieldPath := path + "." + snakeCase(v.Type().Field(i).Name)
			if f.Kind() != reflect.String && f.Kind() != reflect.Slice && f.Kind() != reflect.Int64 {
				forEachViolation(f, fieldPath, check)
				continue
			}
			saved := reflect.ValueOf(f.Interface())
			f.Set(outOfRange(f.Type(), v.Type().Field(i).Tag.Get("wire")))
			check(fieldPath)
			if f.Kind() == reflect.String {
				f.SetString("\xff") // invalid UTF-8
				check(fieldPath)
			}
			f.Set(saved)
			if f.Kind() == reflect.Slice {
				forEachViolation(f, fieldPath, check)
			}
		}
	case reflect.Slice:
		switch {
		case v.Len() == 0:
		case v.Index(0).Kind() == reflect.Struct:
			forEachViolation(v.Index(0), path+"[0]", check)
		case v.Index(0).Kind() == reflect.String:
			saved := v.Index(0).String()
			v.Index(0).SetString("\xff")
			check(path + "[0]")
			v.Index(0).SetString(saved)
		}
	default:
	}
}

// outOfRange returns a value of type t that violates the limit in tag.
func outOfRange(t reflect.Type, tag string) reflect.Value {
	switch {
	case t.Kind() == reflect.Int64:
		return reflect.ValueOf(int64(-1)).Convert(t)
	case t == reflect.TypeFor[wire.TraceContext]():
		return reflect.ValueOf(wire.TraceContext(make([]byte, 24)))
	case t.Kind() == reflect.String:
		return reflect.ValueOf(strings.Repeat("x", parseLimits(tag)[0]+1))
	default:
		return reflect.MakeSlice(t, parseLimits(tag)[0]+1, parseLimits(tag)[0]+1)
	}
}

// parseLimits returns the numbers in a wire struct tag.
func parseLimits(tag string) (numbers []int) {
	for part := range strings.SplitSeq(strings.TrimPrefix(tag, "="), ",") {
		n, err := strconv.Atoi(part)
		if err != nil {
			panic(fmt.Sprintf("tag %q: %v", tag, err))
		}
		numbers = append(numbers, n)
	}
	return numbers
}

// randomMessage generates a random message of type typ. Fields are usually small, but occasionally
// reach their limits.
func randomMessage(t *rapid.T, typ reflect.Type) wire.Message {
	v := reflect.New(typ)
	fillRandom(t, v.Elem(), "")
	return asMessage(t, v)
}

// asMessage converts the pointer v to a Message.
func asMessage(t interface{ Fatalf(string, ...any) }, v reflect.Value) wire.Message {
	m, ok := reflect.TypeAssert[wire.Message](v)
	if !ok {
		t.Fatalf("%v does not implement Message", v.Type())
	}
	return m
}

func fillRandom(t *rapid.T, v reflect.Value, tag string) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(rapid.Bool().Draw(t, "bool"))
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		v.SetUint(rapid.Uint64Max(1<<v.Type().Bits()-1).Draw(t, "uint"))
	case reflect.Int64:
		v.SetInt(rapid.Int64Min(0).Draw(t, "duration"))
	case reflect.String:
		v.SetString(randomString(t, tag))
	case reflect.Array:
		reflect.Copy(v, reflect.ValueOf(rapid.SliceOfN(rapid.Byte(), v.Len(), v.Len()).Draw(t, "bytes")))
	case reflect.Struct:
		for i := range v.NumField() {
			fillRandom(t, v.Field(i), v.Type().Field(i).Tag.Get("wire"))
		}
	case reflect.Slice:
		if v.Type() == reflect.TypeFor[wire.TraceContext]() {
			if rapid.Bool().Draw(t, "traced") {
				v.SetBytes(rapid.SliceOfN(rapid.Byte(), 25, 25).Draw(t, "trace"))
			}
			return
		}
		outerTag, elemTag, _ := strings.Cut(tag, ",")
		if v.Type().Elem().Kind() == reflect.Uint8 {
			v.SetBytes([]byte(randomString(t, outerTag)))
			return
		}
		n := rapid.IntRange(0, min(3, parseLimits(outerTag)[0])).Draw(t, "elements")
		v.Set(reflect.MakeSlice(v.Type(), n, n))
		for i := range n {
			fillRandom(t, v.Index(i), elemTag)
		}
	default:
		panic(v.Type().String())
	}
}

func randomString(t *rapid.T, tag string) string {
	maxLen := parseLimits(tag)[0]
	switch {
	case strings.HasPrefix(tag, "="):
		return strings.Repeat("=", maxLen)
	case rapid.IntRange(0, 20).Draw(t, "rare") == 0:
		return strings.Repeat("m", maxLen)
	default:
		return rapid.StringN(-1, -1, min(maxLen, 40)).Draw(t, "string")
	}
}
