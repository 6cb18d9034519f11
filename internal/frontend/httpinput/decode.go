package httpinput

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// Decode stores the parameters of a request in the struct that dst points to. The json tags of its
// fields are the parameter names, and absent parameters leave their fields unchanged. A field can
// be a string, a boolean, an integer or an encoding.TextUnmarshaler, a pointer to one of those, or
// a slice of those or of structs. A TextUnmarshaler that is also a json.Unmarshaler receives JSON
// values unchanged. All errors are of type *[Error].
func Decode(w http.ResponseWriter, r *http.Request, strictness Strictness, dst any) error {
	return DecodeValid(w, r, strictness, dst, func() error { return nil })
}

// DecodeValid is like [Decode], but then calls validate and returns its error. If the parameters
// are valid only without those in the lenient parts of the request, these are ignored as in 0.2.0.
// It may therefore call validate twice.
func DecodeValid(w http.ResponseWriter, r *http.Request, strictness Strictness, dst any, validate func() error) error {
	v := reflect.ValueOf(dst).Elem()
	names, fields := fieldsOf(v)
	params, err := read(w, r, strictness, names)
	if err != nil {
		return err
	}
	initial := reflect.New(v.Type()).Elem()
	initial.Set(v)
	apply := func(params []param) error {
		v.Set(initial)
		if err := setFields(fields, params); err != nil {
			return err
		}
		return validate()
	}
	if err = apply(params); err == nil {
		return nil
	}
	required, optional := splitOptional(params, strictness)
	if len(optional) == 0 || apply(required) != nil {
		return err
	}
	Warn(w, "ignored "+strings.Join(optional, ", ")+": "+escapeMessage(err.Error()))
	return nil
}

// splitOptional returns the parameters that must take effect, and the names of the others.
func splitOptional(params []param, strictness Strictness) (required []param, optional []string) {
	hasStrictValue := map[string]bool{}
	for _, p := range params {
		hasStrictValue[p.name] = hasStrictValue[p.name] || p.isStrict(strictness)
	}
	for _, p := range params {
		if p.isStrict(strictness) || (isCritical(p.name) && !hasStrictValue[p.name]) {
			required = append(required, p)
		} else if name := p.kind() + " " + escapeName(p.name); !slices.Contains(optional, name) {
			optional = append(optional, name)
		}
	}
	return required, optional
}

// fieldsOf returns the parameter names of a struct in declaration order, and the field of each.
func fieldsOf(v reflect.Value) (names []string, fields map[string]reflect.Value) {
	fields = map[string]reflect.Value{}
	for _, f := range reflect.VisibleFields(v.Type()) {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "" && name != "-" {
			names, fields[name] = append(names, name), v.FieldByIndex(f.Index)
		}
	}
	return names, fields
}

func setFields(fields map[string]reflect.Value, params []param) error {
	first := map[string]param{}
	for _, p := range params {
		field := fields[p.name]
		value := reflect.New(field.Type()).Elem()
		if err := p.store(value); err != nil {
			return err
		}
		earlier, isRepeated := first[p.name]
		switch {
		case !isRepeated:
			first[p.name] = p
			field.Set(value)
		case field.Kind() == reflect.Slice && p.json == nil && p.inBody == earlier.inBody: // names=a&names=b
			field.Set(reflect.AppendSlice(field, value))
		case !reflect.DeepEqual(field.Interface(), value.Interface()):
			return conflictError(p.name)
		}
	}
	return nil
}

// store parses the value of p into v.
func (p param) store(v reflect.Value) error {
	unmarshaler, isText := reflect.TypeAssert[encoding.TextUnmarshaler](v.Addr())
	switch {
	case isText, p.encodingErr != nil:
	case v.Kind() == reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		return p.store(v.Elem())
	case v.Kind() == reflect.Slice:
		return p.storeList(v)
	case v.Kind() == reflect.Struct:
		return p.storeObject(v)
	}
	text, err := p.scalar()
	switch {
	case err != nil:
		return err
	case !isText:
		return p.storeScalar(v, text)
	}
	if u, ok := unmarshaler.(json.Unmarshaler); ok && p.json != nil {
		err = u.UnmarshalJSON(p.json)
	} else {
		err = unmarshaler.UnmarshalText([]byte(text))
	}
	if e, ok := errors.AsType[*textvalue.Error](err); ok {
		e.Text = fmt.Sprintf("%.40s", e.Text)
		return badRequest("%s", e.For(p.name))
	} else if err != nil {
		return badRequest("invalid %s: %v", p.name, err)
	}
	return nil
}

func (p param) storeScalar(v reflect.Value, text string) error {
	switch {
	case v.Kind() == reflect.String:
		v.SetString(text)
	case v.Kind() == reflect.Bool && p.isBare:
		v.SetBool(true)
	case v.Kind() == reflect.Bool: // an empty value is an error, because it may be an unset variable
		b, err := parseBool(p.name, text)
		v.SetBool(b)
		return err
	case v.CanInt():
		n, err := strconv.ParseInt(text, 10, v.Type().Bits())
		if err != nil {
			return badRequest("invalid %s %.24q: must be an integer", p.name, text)
		}
		v.SetInt(n)
	case v.CanUint():
		n, err := strconv.ParseUint(text, 10, v.Type().Bits())
		if err != nil {
			return badRequest("invalid %s %.24q: must be a non-negative integer", p.name, text)
		}
		v.SetUint(n)
	default:
		panic(fmt.Sprintf("httpinput: parameter %s has the unsupported type %v", p.name, v.Type()))
	}
	return nil
}

// storeList stores a JSON array in a slice. Any other value is a list of one element, which is how
// PowerShell encodes such a list.
func (p param) storeList(v reflect.Value) error {
	elements := []json.RawMessage{p.json}
	if p.json != nil && p.json[0] == '[' {
		elements = nil
		if err := json.Unmarshal(p.json, &elements); err != nil {
			return badRequest("invalid %s: %v", p.name, err)
		}
	}
	v.Set(reflect.MakeSlice(v.Type(), len(elements), len(elements)))
	for i, raw := range elements {
		element := param{name: fmt.Sprintf("%s[%d]", p.name, i), text: p.text, json: raw}
		if string(raw) == "null" {
			return badRequest("invalid %s: must not be null", element.name)
		}
		if err := element.store(v.Index(i)); err != nil {
			return err
		}
	}
	return nil
}

func (p param) storeObject(v reflect.Value) error {
	names, fields := fieldsOf(v)
	params, err := parseJSON(p.json)
	if err != nil {
		return badRequest("invalid %s: must be a JSON object with the keys %s", p.name, strings.Join(names, ", "))
	}
	if params, err = (endpoint{names: names, strictness: Strict}).filter(nil, params); err == nil {
		err = setFields(fields, params)
	}
	if err != nil {
		return badRequest("%s: %v", p.name, err)
	}
	return nil
}
