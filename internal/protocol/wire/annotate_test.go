package wire_test

import (
	"encoding/binary"
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// annotate writes an annotated hex dump of the first value in data to b and returns the remaining
// bytes. It parses MessagePack independently, so the examples do not depend on the decoder under
// test.
func annotate(t *testing.T, b *strings.Builder, indent int, typ reflect.Type, name string, data []byte) (rest []byte) {
	t.Helper()
	label := name
	if name != "" {
		label += ": "
	}
	switch f := data[0]; {
	case f == 0xc0:
		writeHexLine(b, indent, data[:1], "%snil", label)
		return data[1:]
	case f == 0xc2 || f == 0xc3:
		writeHexLine(b, indent, data[:1], "%s%t", label, f == 0xc3)
		return data[1:]
	case f>>4 == 9 || f == 0xdc:
		return annotateArray(t, b, indent, typ, label, data)
	case f>>5 == 5 || f == 0xd9 || f == 0xc4:
		headerLen, n := 1, int(f&31)
		if f>>5 != 5 {
			headerLen, n = 2, int(data[1])
		}
		writeHexLine(b, indent, data[:headerLen+n], "%s%s", label, describeBytes(typ, data[headerLen:headerLen+n]))
		return data[headerLen+n:]
	default:
		size := 0
		if f >= 0xcc && f <= 0xcf {
			size = 1 << (f - 0xcc)
		} else if f > 0x7f {
			t.Fatalf("unexpected format byte %#02x in example", f)
		}
		v := uint64(f)
		if size > 0 {
			v = binary.BigEndian.Uint64(append(make([]byte, 8-size, 8), data[1:1+size]...))
		}
		text := fmt.Sprint(v)
		if typ == reflect.TypeFor[time.Duration]() && v > 0 {
			text += fmt.Sprintf(" (%v)", time.Duration(v))
		}
		if code, ok := reflect.TypeAssert[wire.Code](reflect.Zero(typ)); ok {
			code += wire.Code(v)
			text += fmt.Sprintf(" (%v)", code)
		}
		writeHexLine(b, indent, data[:1+size], "%s%s", label, text)
		return data[1+size:]
	}
}

func annotateArray(t *testing.T, b *strings.Builder, indent int, typ reflect.Type, label string, data []byte) []byte {
	headerLen, n := 1, int(data[0]&15)
	if data[0] == 0xdc {
		headerLen, n = 3, int(binary.BigEndian.Uint16(data[1:]))
	}
	container := "array"
	if typ.Kind() == reflect.Slice {
		container = "list"
	}
	writeHexLine(b, indent, data[:headerLen], "%s%s of %d", label, container, n)
	rest := data[headerLen:]
	for i := range n {
		if typ.Kind() == reflect.Slice {
			rest = annotate(t, b, indent+1, typ.Elem(), fmt.Sprintf("[%d]", i), rest)
			continue
		}
		rest = annotate(t, b, indent+1, typ.Field(i).Type, snakeCase(typ.Field(i).Name), rest)
	}
	return rest
}

func describeBytes(typ reflect.Type, b []byte) string {
	switch {
	case typ.Kind() == reflect.String:
		return fmt.Sprintf("%q", b)
	case typ == reflect.TypeFor[wire.TraceContext]():
		return "trace context"
	case typ.Kind() == reflect.Array:
		return "16-byte ID"
	default:
		return fmt.Sprintf("%d bytes", len(b))
	}
}

// writeHexLine writes bytes in hex, followed by a description. Long values continue on further
// lines.
func writeHexLine(b *strings.Builder, indent int, bytes []byte, format string, args ...any) {
	padding := strings.Repeat("  ", indent)
	text := padding + fmt.Sprintf(format, args...)
	const size = 36 // hex digits per line
	digits := fmt.Sprintf("%x", bytes)
	for len(digits) > size {
		b.WriteString(strings.TrimRight(fmt.Sprintf("%-*s  %s", size, digits[:size], text), " ") + "\n")
		digits, text = digits[size:], ""
	}
	b.WriteString(strings.TrimRight(fmt.Sprintf("%-*s  %s", size, digits, text), " ") + "\n")
}

// snakeCase converts a Go field name to the form used in the specification.
func snakeCase(name string) string {
	var b strings.Builder
	runes := []rune(name)
	for i, r := range runes {
		if i > 0 && unicode.IsUpper(r) &&
			(unicode.IsLower(runes[i-1]) || i+1 < len(runes) && unicode.IsLower(runes[i+1])) {
			b.WriteByte('_')
		}
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}
