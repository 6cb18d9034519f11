package httpinput

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"
	"unicode/utf8"

	"golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// MaxBodySize is the maximum size of a request body, in bytes.
const MaxBodySize = 256 << 10

const formType = "application/x-www-form-urlencoded"

// compressions lists the common values of Content-Encoding.
var compressions = []string{"gzip", "deflate", "br", "zstd"}

// readBody returns the parameters in the body of a request.
func readBody(w http.ResponseWriter, r *http.Request) ([]param, error) {
	if r.ContentLength == 0 {
		return nil, nil
	}
	body, err := readText(http.MaxBytesReader(w, r.Body, MaxBodySize))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return nil, &Error{http.StatusRequestEntityTooLarge, fmt.Sprintf("request body exceeds %d bytes", MaxBodySize)}
	} else if err != nil {
		return nil, badRequest("read request body: %v", err)
	}
	mediaType, _, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	body = bytes.TrimSpace(body)
	if len(body) == 0 {
		return nil, nil
	}
	if err := checkMediaType(r.Header, mediaType); err != nil {
		return nil, err
	}
	if coding := r.Header.Get("Content-Encoding"); slices.Contains(compressions, coding) {
		message := "Content-Encoding " + coding + " is not supported; send the body uncompressed"
		return nil, &Error{http.StatusUnsupportedMediaType, message}
	}
	if !utf8.Valid(body) || bytes.ContainsRune(body, 0) {
		return nil, badRequest("request body is not valid UTF-8 text; send UTF-8, or UTF-16 with a byte order mark")
	}
	var params []param
	// curl -d labels every body as a form, so the content determines the format.
	if isJSONType(mediaType) || strings.ContainsRune(`{["'`, rune(body[0])) {
		if params, err = parseJSON(body); err != nil {
			return nil, badRequest("invalid request body: %v", err)
		}
	} else {
		params = parseForm(string(body))
	}
	for i := range params {
		params[i].inBody = true
	}
	return params, nil
}

// readText reads r as UTF-8. Windows tools write a byte order mark, and often UTF-16.
func readText(r io.Reader) ([]byte, error) {
	text, err := io.ReadAll(r)
	if err != nil || len(text) == 0 || text[0] < utf8.RuneSelf { // no byte order mark starts with ASCII
		return text, err
	}
	text, _, err = transform.Bytes(unicode.BOMOverride(transform.Nop), text)
	return text, err
}

func isJSONType(mediaType string) bool {
	return strings.HasSuffix(mediaType, "/json") || strings.HasSuffix(mediaType, "+json")
}

// checkMediaType returns an error if the body has an unsupported type.
func checkMediaType(header http.Header, mediaType string) error {
	var message string
	switch {
	case mediaType == "application/json":
		return nil
	// A page of another site can submit a form or plain text without a CORS preflight.
	case header["Origin"] != nil || header["Sec-Fetch-Site"] != nil:
		message = "Content-Type must be application/json in a request from a browser"
	case isJSONType(mediaType) || mediaType == formType || mediaType == "text/plain" || mediaType == "":
		return nil
	default:
		message = "Content-Type must be application/json or " + formType
	}
	return &Error{http.StatusUnsupportedMediaType, message}
}

// parseJSON returns the members of a JSON object in order, including those with duplicate keys. It
// treats null as an empty object.
func parseJSON(data []byte) (params []param, err error) {
	if !json.Valid(data) {
		return nil, syntaxError(data)
	}
	d := jsontext.NewDecoder(bytes.NewBuffer(data), json.DefaultOptionsV1())
	if first, _ := d.ReadToken(); first.Kind() != '{' && first.Kind() != 'n' {
		return nil, errors.New("expected a JSON object")
	}
	for d.PeekKind() == '"' {
		key, _ := d.ReadToken() // data is valid
		name := key.String()
		value, _ := d.ReadValue()
		params = append(params, param{name: name, json: value.Clone()})
	}
	return params, nil
}

// syntaxError returns the reason why data is not valid JSON.
func syntaxError(data []byte) error {
	if err := json.NewDecoder(bytes.NewReader(data)).Decode(new(json.RawMessage)); err != nil {
		return fmt.Errorf("%w (expected a JSON object; check the shell's quoting)", err)
	}
	return errors.New("unexpected data after the JSON value")
}
