package httpinput

import (
	"encoding"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"reflect"
	"strconv"
	"strings"

	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// Decode stores the parameters of a request in the struct that dst points to. The json tags of its
// fields are the parameter names, and absent parameters leave their fields unchanged. A field can
// be a string, a boolean, an integer or an encoding.TextUnmarshaler, a pointer to one of those, or
// a slice of those or of structs. All errors are of type *[Error].
func Decode(w http.ResponseWriter, r *http.Request, dst any) error {
	// A script that appends "?ttl=1m" to a URL with a query would otherwise change a lock name.
	if strings.Contains(r.URL.RawQuery, "?") {
		return badRequest("the URL has a second question mark; separate parameters with &, or encode it as %%3F")
	}
	body, err := readBody(w, r)
	if err != nil {
		return err
	}
	v := reflect.ValueOf(dst).Elem()
	if err := checkHeaders(r.Header, v); err != nil {
		return err
	}
	return setFields(v, append(parseForm(r.URL.RawQuery), body...))
}

// visitFields calls yield for each parameter of the struct v in declaration order, until it returns
// false. It reports whether it has visited all of them.
func visitFields(v reflect.Value, yield func(name string, field reflect.Value) bool) bool {
	for i := range v.NumField() {
		f := v.Type().Field(i)
		name, _, _ := strings.Cut(f.Tag.Get("json"), ",")
		switch {
		case f.Anonymous && !visitFields(v.Field(i), yield):
			return false
		case name != "" && name != "-" && !yield(name, v.Field(i)):
			return false
		}
	}
	return true
}

// namesOf returns the parameter names of the struct v.
func namesOf(v reflect.Value) (names []string) {
	visitFields(v, func(name string, _ reflect.Value) bool {
		names = append(names, name)
		return true
	})
	return names
}

// findField returns the name and the field of the parameter of v that is spelled as given or
// similarly; see [Fold]. The name is empty if there is none.
func findField(v reflect.Value, spelling string) (name string, field reflect.Value) {
	find := func(matches func(string) bool) bool {
		return !visitFields(v, func(n string, f reflect.Value) bool {
			if matches(n) {
				name, field = n, f
			}
			return name == ""
		})
	}
	if !find(func(n string) bool { return n == spelling }) {
		folded := Fold(spelling)
		find(func(n string) bool { return Fold(n) == folded })
	}
	return name, field
}

// setFields stores params in the struct v. A JSON null counts as absent.
func setFields(v reflect.Value, params []param) error {
	firstInBody := map[string]bool{}
	for _, p := range params {
		name, field := findField(v, p.name)
		if name == "" {
			return unknownParamError(p, namesOf(v))
		}
		if string(p.json) == "null" {
			continue
		}
		p.name = name
		value := reflect.New(field.Type()).Elem()
		if err := p.store(value); err != nil {
			return err
		}
		wasInBody, isRepeated := firstInBody[p.name]
		switch {
		case !isRepeated:
			firstInBody[p.name] = p.inBody
			field.Set(value)
		case field.Kind() == reflect.Slice && p.json == nil && p.inBody == wasInBody: // names=a&names=b
			field.Set(reflect.AppendSlice(field, value))
		case !reflect.DeepEqual(field.Interface(), value.Interface()):
			return badRequest("parameter %s is repeated; send it once, in the query string or the body", p.name)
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
	err = unmarshaler.UnmarshalText([]byte(text))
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
		b, err := textvalue.ParseBool(text)
		if err != nil {
			return badRequest("invalid value %.40q for %s (use true or false)", text, p.name)
		}
		v.SetBool(b)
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
	params, err := parseJSON(p.json)
	if err != nil {
		keys := strings.Join(namesOf(v), ", ")
		return badRequest("invalid %s: must be a JSON object with the keys %s", p.name, keys)
	}
	if err := setFields(v, params); err != nil {
		return badRequest("%s: %v", p.name, err)
	}
	return nil
}
