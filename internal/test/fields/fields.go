package fields

import (
	"reflect"
	"slices"
	"testing"
	"time"
)

// Check changes one field of T at a time, including the fields of nested structs. It reports an
// error if the change affects the output of render for none of the samples, unless the field is in
// omitted.
//
// The keys of omitted are paths such as "Origin.Program", and the values are the reasons. Check
// also reports entries that are wrong or obsolete. The samples are not modified.
func Check[T any](t *testing.T, samples []T, omitted map[string]string, render func(T) string) {
	t.Helper()
	typ, exists := reflect.TypeFor[T](), make(map[string]bool)
	walk(typ, "", nil, func(path string, index []int) {
		exists[path] = true
		rendered := false
		for _, sample := range samples {
			field := detach(reflect.ValueOf(&sample).Elem(), index)
			before := render(sample)
			change(t, field)
			rendered = rendered || render(sample) != before
		}
		switch reason := omitted[path]; {
		case !rendered && reason == "":
			t.Errorf("%v.%s is missing from the output; add it, or list it as omitted", typ, path)
		case rendered && reason != "":
			t.Errorf("%v.%s is in the output, but is listed as omitted", typ, path)
		}
	})
	for path := range omitted {
		if !exists[path] {
			t.Errorf("%v.%s is listed as omitted, but does not exist", typ, path)
		}
	}
}

// walk calls visit for each exported field that is neither a struct nor a pointer to one.
func walk(typ reflect.Type, prefix string, index []int, visit func(path string, index []int)) {
	for i := range typ.NumField() {
		field := typ.Field(i)
		inner, fieldIndex := field.Type, append(slices.Clip(index), i)
		if inner.Kind() == reflect.Pointer {
			inner = inner.Elem()
		}
		switch {
		case !field.IsExported():
		case inner.Kind() == reflect.Struct && inner != reflect.TypeFor[time.Time]():
			walk(inner, prefix+field.Name+".", fieldIndex, visit)
		default:
			visit(prefix+field.Name, fieldIndex)
		}
	}
}

// detach returns a nested field of v. It replaces each pointer on the way with a pointer to a copy,
// or to a zero value if the pointer is nil.
func detach(v reflect.Value, index []int) reflect.Value {
	for _, i := range index {
		v = v.Field(i)
		if v.Kind() == reflect.Pointer {
			p := reflect.New(v.Type().Elem())
			if !v.IsNil() {
				p.Elem().Set(v.Elem())
			}
			v.Set(p)
			v = p.Elem()
		}
	}
	return v
}

// change sets v to a different value.
func change(t *testing.T, v reflect.Value) {
	t.Helper()
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[time.Time]():
		v.Set(reflect.ValueOf(time.Now().Add(time.Hour)))
	case v.Type() == reflect.TypeFor[time.Duration]():
		v.SetInt(v.Int() + int64(time.Hour)) // large enough to survive rounding
	case v.CanInt():
		v.SetInt(v.Int() + 1)
	case v.CanUint():
		v.SetUint(v.Uint() + 1)
	case kind == reflect.Bool:
		v.SetBool(!v.Bool())
	case kind == reflect.String:
		v.SetString(v.String() + "x")
	case kind == reflect.Array:
		change(t, v.Index(0))
	case v.Type() == reflect.TypeFor[[]byte]():
		v.SetBytes([]byte(string(v.Bytes()) + "x")) // printable, so that it survives sanitizing
	case kind == reflect.Slice:
		element := reflect.New(v.Type().Elem()).Elem()
		change(t, element)
		v.Set(reflect.Append(v.Slice3(0, v.Len(), v.Len()), element))
	default:
		t.Fatalf("change does not support type %v", v.Type())
	}
}
