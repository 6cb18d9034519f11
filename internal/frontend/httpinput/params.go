package httpinput

import (
	"encoding/json"
	"encoding/json/jsontext"
	"fmt"
	"net/http"
	"net/url"
	"strings"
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

// kind returns the term for p in messages.
func (p param) kind() string {
	if p.inBody || p.json != nil {
		return "field"
	}
	return "query parameter"
}

// parseForm parses a query string or a URL-encoded form. Unlike url.ParseQuery, it preserves the
// order of the parameters, distinguishes "a" from "a=", and reports errors per parameter.
func parseForm(form string) (params []param) {
	if form == "" {
		return nil
	}
	for pair := range strings.SplitSeq(form, "&") {
		values, err := url.ParseQuery(pair)
		for name := range values { // at most one
			params = append(params, param{name: name, text: values.Get(name), isBare: !strings.Contains(pair, "=")})
		}
		if err != nil {
			name, _, _ := strings.Cut(pair, "=")
			params = append(params, param{name: name, encodingErr: err})
		}
	}
	return params
}

// scalar returns the value as text. A JSON object or array is an error.
func (p param) scalar() (text string, err error) {
	switch {
	case p.encodingErr != nil:
		return "", badRequest("invalid URL encoding of %s: %v", p.name, p.encodingErr)
	case p.json == nil:
		return p.text, nil
	case p.json[0] == '"':
		unquoted, _ := jsontext.AppendUnquote(nil, p.json) // replaces unpaired surrogates with U+FFFD
		return string(unquoted), nil
	case p.json[0] == '{' || p.json[0] == '[':
		return "", badRequest("invalid %s: must be a single value, not an object or array", p.name)
	}
	return string(p.json), nil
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
