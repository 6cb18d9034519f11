package wire

import (
	"fmt"
	"math"
	"reflect"
	"strconv"
	"strings"
	"unicode"
)

// kind is the type of a value on the wire.
type kind uint8

const (
	kindBool kind = iota
	kindUint
	kindString
	kindBytes
	kindList
	kindStruct
)

// A schema describes the encoding and limits of a Go type. It is built once by reflection and is
// then immutable.
//
// The limits depend on the kind:
//
//	uint                   value from 0 to max
//	string, bytes, list    length from min to max, or 0 if allowEmpty is set
//	struct                 array with at least requiredFields elements
type schema struct {
	kind           kind
	min, max       uint64
	allowEmpty     bool
	elem           *schema // element schema of a list
	fields         []field // fields of a struct
	requiredFields int     // number of fields that every version sends
}

type field struct {
	name string
	*schema
	// The numShort bytes from firstShort on are each a complete and valid value, such as zero, false
	// or nil. Most fields of a message have such a value, so validation tests for it first.
	firstShort, numShort byte
}

func newField(f reflect.StructField) field {
	s := field{name: snakeCase(f.Name), schema: newSchema(f.Type, f.Tag.Get("wire"))}
	switch {
	case s.kind == kindUint:
		s.firstShort, s.numShort = 0, 0x80
	case s.kind == kindBool:
		s.firstShort, s.numShort = formatFalse, 2
	case s.kind == kindStruct, s.min > 0 && !s.allowEmpty:
	case s.kind == kindString:
		s.firstShort, s.numShort = strFormats.fixFormat, 1
	default:
		s.firstShort, s.numShort = formatNil, 1
	}
	return s
}

var traceContextType = reflect.TypeFor[TraceContext]()

func schemaFor[T any]() *schema { return newSchema(reflect.TypeFor[T](), "") }

// newSchema builds the schema for t. Struct tags specify the limits:
//
//	wire:"n"           maximum length of a string, byte slice or list
//	wire:"n,m"         maximum length of a list, and of each of its elements
//	wire:"=n"          exact length
//	optional:"true"    trailing field that a sender may omit; it decodes as zero
//
// newSchema panics if a type is unsupported or a tag is invalid. It runs during package
// initialization, so any test detects such a mistake.
func newSchema(t reflect.Type, tag string) *schema {
	s := new(schema)
	switch t.Kind() {
	case reflect.Bool:
		s.kind = kindBool
	case reflect.Uint8, reflect.Uint16, reflect.Uint32, reflect.Uint64:
		s.kind, s.max = kindUint, math.MaxUint64>>(64-t.Bits())
	case reflect.Int64: // a non-negative time.Duration
		s.kind = kindUint
		s.max = math.MaxInt64
	case reflect.String:
		s.kind = kindString
		s.parseLimit(t, tag)
	case reflect.Array:
		s.kind = kindBytes
		s.min = uint64(t.Len())
		s.max = uint64(t.Len())
	case reflect.Slice:
		s.initSlice(t, tag)
	case reflect.Struct:
		s.kind = kindStruct
		for f := range t.Fields() {
			s.fields = append(s.fields, newField(f))
			switch {
			case f.Tag.Get("optional") != "":
			case s.requiredFields == len(s.fields)-1:
				s.requiredFields++
			default:
				panic(fmt.Sprintf("wire: required field %s.%s follows an optional field", t.Name(), f.Name))
			}
		}
	default:
		panic(fmt.Sprintf("wire: unsupported field type %v", t))
	}
	return s
}

func (s *schema) initSlice(t reflect.Type, tag string) {
	if t == traceContextType {
		s.kind = kindBytes
		s.min = traceContextLen
		s.max = traceContextLen
		s.allowEmpty = true
		return
	}
	outerTag, elemTag, _ := strings.Cut(tag, ",")
	s.kind = kindBytes
	s.parseLimit(t, outerTag)
	if t.Elem().Kind() != reflect.Uint8 {
		s.kind, s.elem = kindList, newSchema(t.Elem(), elemTag)
	}
}

func (s *schema) parseLimit(t reflect.Type, tag string) {
	n, err := strconv.ParseUint(strings.TrimPrefix(tag, "="), 10, 31)
	if err != nil {
		panic(fmt.Sprintf(`wire: field of type %v needs a limit such as wire:"512": %v`, t, err))
	}
	s.max = n
	if strings.HasPrefix(tag, "=") {
		s.min = n
	}
}

// snakeCase converts a Go field name to the form used in the specification and in errors. For
// example, LeaseTTL becomes lease_ttl.
func snakeCase(name string) string {
	var b strings.Builder
	runes := []rune(name)
	for i, r := range runes {
		startsWord := unicode.IsUpper(r) && i > 0 &&
			(!unicode.IsUpper(runes[i-1]) || (i+1 < len(runes) && unicode.IsLower(runes[i+1])))
		if startsWord {
			b.WriteByte('_')
		}
		b.WriteRune(unicode.ToLower(r))
	}
	return b.String()
}
