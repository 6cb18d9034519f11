package apitypes_test

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// TestHolderFields checks that every field of client.Holder either affects the JSON output or is
// deliberately omitted.
func TestHolderFields(t *testing.T) {
	omitted := map[string]string{
		"Owner":    "it is meaningful only within the holder's session",
		"Levels":   "reentrancy is internal to the holder",
		"Metadata": "it is the raw encoding of the client's identity and trace context",
		"Slots":    "the acquire response returns the slot number to the holder",
		"Broken":   "watch events report breaks",
	}
	checkFields(t, omitted, func(h client.Holder) client.LockInfo {
		return client.LockInfo{Holders: []client.Holder{h}}
	})
}

// TestWaiterFields checks that every field of client.Waiter either affects the JSON output or is
// deliberately omitted.
func TestWaiterFields(t *testing.T) {
	omitted := map[string]string{
		"Owner":        "it is meaningful only within the waiter's session",
		"Metadata":     "it is the raw encoding of the client's identity and trace context",
		"Priority":     "the order of the waiters reflects it",
		"Count":        "nodes of older versions do not report it",
		"SessionIndex": "it only identifies the successor in a handover",
		"Seq":          "it only identifies the successor in a handover",
	}
	checkFields(t, omitted, func(w client.Waiter) client.LockInfo {
		return client.LockInfo{Waiters: []client.Waiter{w}}
	})
}

// checkFields sets one field of T at a time and checks that the JSON encoding of the lock changes,
// unless the field is in omitted, which maps field names to reasons.
func checkFields[T any](t *testing.T, omitted map[string]string, lockWith func(T) client.LockInfo) {
	t.Helper()
	encode := func(v T) string {
		b, err := json.Marshal(apitypes.NewLock(lockWith(v)))
		if err != nil {
			t.Fatal(err)
		}
		return string(b)
	}
	var zero T
	typ := reflect.TypeFor[T]()
	for _, field := range reflect.VisibleFields(typ) {
		if field.Anonymous || !field.IsExported() {
			continue // the fields of an embedded struct are visited individually
		}
		var v T
		setNonzero(t, reflect.ValueOf(&v).Elem().FieldByIndex(field.Index))
		switch inJSON, reason := encode(v) != encode(zero), omitted[field.Name]; {
		case !inJSON && reason == "":
			t.Errorf("%v.%s is missing from the JSON type; add it, or list it as omitted", typ, field.Name)
		case inJSON && reason != "":
			t.Errorf("%v.%s is in the JSON type, but is listed as omitted", typ, field.Name)
		}
	}
	for name := range omitted {
		if _, ok := typ.FieldByName(name); !ok {
			t.Errorf("%v.%s is listed as omitted, but does not exist", typ, name)
		}
	}
}

// setNonzero sets v to an arbitrary nonzero value.
func setNonzero(t *testing.T, v reflect.Value) {
	t.Helper()
	switch kind := v.Kind(); {
	case v.Type() == reflect.TypeFor[time.Duration]():
		v.SetInt(int64(time.Second)) // large enough to survive the conversion to milliseconds
	case v.CanInt():
		v.SetInt(1)
	case v.CanUint():
		v.SetUint(1)
	case kind == reflect.Bool:
		v.SetBool(true)
	case kind == reflect.String:
		v.SetString("x")
	case kind == reflect.Array:
		setNonzero(t, v.Index(0))
	case kind == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		setNonzero(t, v.Index(0))
	case kind == reflect.Struct:
		setNonzero(t, v.Field(0))
	case kind == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
	default:
		t.Fatalf("setNonzero does not support type %v", v.Type())
	}
}
