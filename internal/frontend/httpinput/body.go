package httpinput

import (
	"bytes"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"slices"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// MaxBodySize is the maximum size of a request body, in bytes.
const MaxBodySize = 256 << 10

const formType = "application/x-www-form-urlencoded"

// compressions lists the common values of Content-Encoding.
var compressions = []string{"gzip", "deflate", "br", "zstd"}

// readBody returns the parameters in the body of a request.
func readBody(w http.ResponseWriter, r *http.Request, strictness Strictness) ([]param, error) {
	if r.ContentLength == 0 {
		return nil, nil
	}
	body, err := io.ReadAll(http.MaxBytesReader(w, r.Body, MaxBodySize))
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return nil, &Error{http.StatusRequestEntityTooLarge, fmt.Sprintf("request body exceeds %d bytes", MaxBodySize)}
	} else if err != nil {
		return nil, badRequest("read request body: %v", err)
	}
	mediaType, attributes, _ := mime.ParseMediaType(r.Header.Get("Content-Type"))
	body = bytes.TrimSpace(toUTF8(body, attributes["charset"]))
	if len(body) == 0 {
		return nil, nil
	}
	if err := checkMediaType(r.Header, mediaType); err != nil {
		return nil, err
	}
	if coding := r.Header.Get("Content-Encoding"); slices.Contains(compressions, coding) {
		if !json.Valid(body) {
			message := "Content-Encoding " + coding + " is not supported; send the body uncompressed"
			return nil, &Error{http.StatusUnsupportedMediaType, message}
		}
		Warn(w, "header Content-Encoding was ignored, because the body is not compressed")
	}
	if !utf8.Valid(body) {
		if strictness == Strict {
			return nil, badRequest("request body is not valid UTF-8")
		}
		Warn(w, "the request body is not valid UTF-8; invalid bytes were replaced")
	}
	var params []param
	// curl -d labels every body as a form, so the content determines the format.
	if isJSONType(mediaType) || strings.ContainsRune(`{["'`, rune(body[0])) {
		if strictness != Strict {
			body = trimTrailingPunctuation(w, body)
		}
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

// toUTF8 converts a body from the encodings that Windows tools produce, and removes a byte order
// mark. UTF-16 without a mark is recognized by its first character, which is ASCII in a valid body.
func toUTF8(body []byte, charset string) []byte {
	switch {
	case len(body) < 2:
	case len(body)%2 == 0 && ((body[0] == 0xff && body[1] == 0xfe) || body[1] == 0):
		body = fromUTF16(body, binary.LittleEndian)
	case len(body)%2 == 0 && ((body[0] == 0xfe && body[1] == 0xff) || body[0] == 0):
		body = fromUTF16(body, binary.BigEndian)
	// Some libraries label UTF-8 as ISO-8859-1, so valid UTF-8 takes precedence.
	case strings.EqualFold(charset, "iso-8859-1") && !utf8.Valid(body):
		var text []byte
		for _, b := range body {
			text = utf8.AppendRune(text, rune(b))
		}
		body = text
	}
	return bytes.TrimPrefix(body, []byte("\ufeff"))
}

func fromUTF16(body []byte, order binary.ByteOrder) []byte {
	units := make([]uint16, len(body)/2)
	for i := range units {
		units[i] = order.Uint16(body[2*i:])
	}
	return []byte(string(utf16.Decode(units)))
}

// trimTrailingPunctuation removes stray characters after a JSON value, such as the brace that a
// shell appends for ${BODY:-{}}. The admin commands of 0.2.0 accept them.
func trimTrailingPunctuation(w http.ResponseWriter, body []byte) []byte {
	var value json.RawMessage
	d := json.NewDecoder(bytes.NewReader(body))
	if d.Decode(&value) != nil {
		return body
	}
	if rest := body[d.InputOffset():]; len(rest) == 0 || len(bytes.Trim(rest, "}]\"',;& \t\r\n\x00")) > 0 {
		return body
	}
	Warn(w, "the characters after the JSON value were ignored")
	return value
}

// parseJSON returns the members of a JSON object in order, including those with duplicate keys. It
// treats null as an empty object.
func parseJSON(data []byte) (params []param, err error) {
	var object json.RawMessage
	d := json.NewDecoder(bytes.NewReader(data))
	if err := d.Decode(&object); err != nil {
		return nil, fmt.Errorf("%w (expected a JSON object; check the shell's quoting)", err)
	}
	if _, err := d.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected data after the JSON value")
	}
	d = json.NewDecoder(bytes.NewReader(object))
	if first, _ := d.Token(); first != json.Delim('{') && string(object) != "null" {
		return nil, errors.New("expected a JSON object")
	}
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return nil, err
		}
		p := param{name: fmt.Sprint(key)}
		if err := d.Decode(&p.json); err != nil {
			return nil, err
		}
		params = append(params, p)
	}
	return params, nil
}
