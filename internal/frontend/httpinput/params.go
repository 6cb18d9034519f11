package httpinput

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"strings"

	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// Strictness selects the parts of a request in which every unknown or invalid parameter is an
// error. A part that a released version ignored must stay lenient, because working programs may
// send unrelated data in it.
type Strictness uint8

// Values of [Strictness].
const (
	Lenient     Strictness = 0
	StrictQuery Strictness = 1
	StrictBody  Strictness = 2
	Strict                 = StrictQuery | StrictBody
)

// Error is the reason why a request was rejected.
type Error struct {
	Status  int // HTTP status code
	Message string
}

// Error implements error.
func (e *Error) Error() string { return e.Message }

func badRequest(format string, args ...any) error {
	return &Error{http.StatusBadRequest, fmt.Sprintf(format, args...)}
}

// param is one occurrence of a parameter in a request.
type param struct {
	name   string
	text   string          // value in a query string or form
	json   json.RawMessage // value in a JSON body; nil for a query string or form
	isBare bool            // the name has no equals sign, as in "?stale"
	inBody bool

	encodingErr error // why the value in a query string or form could not be decoded
}

// isStrict reports whether p is in a strict part of the request.
func (p param) isStrict(strictness Strictness) bool {
	if p.inBody || p.json != nil {
		return strictness&StrictBody != 0
	}
	return strictness&StrictQuery != 0
}

// kind returns the term for p in messages.
func (p param) kind() string {
	if p.inBody || p.json != nil {
		return "field"
	}
	return "query parameter"
}

// read returns the parameters of a request that are among names, with their names normalized. It
// checks all other input as described in the package documentation.
func read(w http.ResponseWriter, r *http.Request, strictness Strictness, names []string) ([]param, error) {
	isWrite := r.Method != http.MethodGet && r.Method != http.MethodHead
	e := endpoint{names: names, strictness: strictness, isWrite: isWrite}
	// A script that appends "?ttl=1m" to a URL with a query would otherwise change a lock name.
	if strictness == Strict && strings.Contains(r.URL.RawQuery, "?") {
		return nil, badRequest("the URL has a second question mark; separate parameters with &, or encode it as %%3F")
	}
	body, err := readBody(w, r, strictness)
	if err != nil {
		if strictness&StrictBody != 0 {
			return nil, err
		}
		Warn(w, "the request body is invalid and was ignored")
	}
	params := append(parseForm(r.URL.RawQuery), body...)
	e.isGiven = map[string]bool{}
	for _, p := range params {
		e.isGiven[Fold(p.name)] = true
	}
	if err := e.checkHeaders(w, r.Header); err != nil {
		return nil, err
	}
	params, err = e.filter(w, params)
	if strictness == StrictBody {
		params = dropDuplicateKeys(w, params)
	}
	return params, err
}

// dropDuplicateKeys keeps only the last of the JSON members that have the same name, as 0.2.0 does.
// Scripts append a member to override a default.
func dropDuplicateKeys(w http.ResponseWriter, params []param) (kept []param) {
	last := map[string]int{}
	for i, p := range params {
		last[p.name] = i
	}
	for i, p := range params {
		if p.json != nil && last[p.name] != i {
			Warn(w, "field "+escapeName(p.name)+" is repeated; the last value was used")
		} else {
			kept = append(kept, p)
		}
	}
	return kept
}

// parseForm parses a query string or a URL-encoded form. Unlike url.ParseQuery, it preserves the
// order of the parameters, distinguishes "a" from "a=", and reports errors per parameter.
func parseForm(form string) (params []param) {
	for pair := range strings.SplitSeq(form, "&") {
		values, err := url.ParseQuery(pair)
		for name := range values { // at most one
			params = append(params, param{name: name, text: values.Get(name), isBare: !strings.Contains(pair, "=")})
		}
		if err != nil {
			for part := range strings.SplitSeq(pair, ";") { // an obsolete separator
				name, _, _ := strings.Cut(part, "=")
				params = append(params, param{name: name, encodingErr: err})
			}
		}
	}
	return params
}

// Values returns the named parameters of a request as text. A name that ends in "..." is a list,
// which may occur several times. All errors are of type *[Error].
func Values(w http.ResponseWriter, r *http.Request, strictness Strictness, names ...string) (url.Values, error) {
	plainNames, isList := make([]string, len(names)), map[string]bool{}
	for i, name := range names {
		plain, ok := strings.CutSuffix(name, "...")
		plainNames[i], isList[plain] = plain, ok
	}
	params, err := read(w, r, strictness, plainNames)
	if err != nil {
		return nil, err
	}
	values := url.Values{}
	for _, p := range params {
		text, err := p.scalar()
		isConflict := values.Has(p.name) && !isList[p.name] && values.Get(p.name) != text
		switch {
		case err != nil && p.isStrict(strictness):
			return nil, err
		case err != nil:
			Warn(w, "ignored "+p.kind()+" "+escapeName(p.name)+": "+escapeMessage(err.Error()))
		case isConflict && strictness == Strict:
			return nil, conflictError(p.name)
		case isConflict:
			Warn(w, "parameter "+escapeName(p.name)+" is repeated; the first value was used")
		default:
			values.Add(p.name, text)
		}
	}
	return values, nil
}

func conflictError(name string) error {
	return badRequest("parameter %s is repeated with different values", name)
}

// scalar returns the value as text. A JSON object or array is an error.
func (p param) scalar() (text string, err error) {
	switch {
	case p.encodingErr != nil:
		return "", badRequest("invalid URL encoding of %s: %v", p.name, p.encodingErr)
	case p.json == nil:
		return p.text, nil
	case p.json[0] == '"':
		err = json.Unmarshal(p.json, &text)
		return text, err
	case p.json[0] == '{' || p.json[0] == '[':
		return "", badRequest("invalid %s: must be a single value, not an object or array", p.name)
	}
	return string(p.json), nil
}

// parseBool parses the value of the named boolean parameter.
func parseBool(name, text string) (bool, error) {
	b, err := textvalue.ParseBool(text)
	if err != nil {
		return false, badRequest("invalid value %.40q for %s (use true or false)", text, name)
	}
	return b, nil
}

// Flag returns the value of a boolean parameter in the result of [Values]. It returns false if the
// parameter is absent, and true if its value is empty.
func Flag(values url.Values, name string) (bool, error) {
	if values.Get(name) == "" {
		return values.Has(name), nil
	}
	return parseBool(name, values.Get(name))
}

// Credential returns the bearer credential of a request. The scheme is case-insensitive (RFC 9110,
// section 11.1).
func Credential(header http.Header) (credential string, ok bool) {
	scheme, credential, ok := strings.Cut(header.Get("Authorization"), " ")
	if !ok || !strings.EqualFold(scheme, "Bearer") {
		return "", false
	}
	return credential, true
}
