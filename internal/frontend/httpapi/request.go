package httpapi

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"mime"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"github.com/lockd/lockd/internal/security/access"
)

// request is a request with its caller.
type request struct {
	w       http.ResponseWriter
	r       *http.Request
	name    string // in the path
	arrived time.Time
	traced  context.Context //nolint:containedctx // a request has one, as that of net/http does
	host    string          // of the caller
	who     *access.Identity
	gateway *gateway
}

// ctx returns a context that ends with the request, or when the cluster has not answered for too long.
func (q *request) ctx() (context.Context, context.CancelFunc) {
	return context.WithTimeout(q.traced, answerMost)
}

// answer is what a request is answered.
type answer struct {
	body   any    // as JSON; nil: none
	unsent func() // is called if nobody has taken it; may be nil
	done   bool   // it was sent already
}

func shown(body any) (*answer, error) { return &answer{body: body}, nil }

// send writes the answer. An error says that the caller is gone.
func (a *answer) send(w http.ResponseWriter) error {
	if a.done {
		return nil
	}
	if a.body == nil {
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	return writeJSON(w, http.StatusOK, "application/json", a.body)
}

func writeJSON(w http.ResponseWriter, status int, kind string, body any) error {
	b := encoded(body, "  ")
	w.Header().Set("Content-Type", kind)
	w.WriteHeader(status)
	if _, err := w.Write(b); err != nil {
		return err
	}
	err := http.NewResponseController(w).Flush()
	if errors.Is(err, http.ErrNotSupported) {
		return nil
	}
	return err
}

// encoded returns JSON that ends with a line feed, without any other if there is no indent. An & in a name stays one, for scripts that take a URL out of it with sed.
func encoded(v any, indent string) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", indent)
	if err := e.Encode(v); err != nil {
		panic(fmt.Sprintf("api: an answer of type %T has no JSON: %v", v, err))
	}
	return b.Bytes()
}

// read reads the body of a request into what it is to say. Without a body it says nothing.
func (q *request) read(into any) error {
	if q.r.ContentLength == 0 {
		return nil
	}
	if kind, _, err := mime.ParseMediaType(q.r.Header.Get("Content-Type")); err != nil || kind != "application/json" {
		return &problem{Status: http.StatusUnsupportedMediaType, Code: "media-type", Detail: "the body must be application/json"}
	}
	d := json.NewDecoder(http.MaxBytesReader(q.w, q.r.Body, bodyMost))
	d.DisallowUnknownFields()
	err := d.Decode(into)
	if err == nil {
		if _, more := d.Token(); !errors.Is(more, io.EOF) {
			err = errors.New("something follows it")
		}
	}
	if _, long := errors.AsType[*http.MaxBytesError](err); long {
		return &problem{Status: http.StatusRequestEntityTooLarge, Code: "too-large", Detail: fmt.Sprintf("the body has more than %d bytes", bodyMost)}
	}
	if err != nil {
		return invalid("the body is not understood: %v", err)
	}
	return nil
}

// span is a time in a body, written as on the command line.
type span time.Duration

// UnmarshalJSON implements json.Unmarshaler.
func (s *span) UnmarshalJSON(b []byte) error {
	var text string
	if json.Unmarshal(b, &text) != nil {
		return fmt.Errorf("%s is no time: write a text with a unit, such as \"60s\"", b)
	}
	d, err := time.ParseDuration(text)
	*s = span(d)
	return err
}

// parameters are those behind the question mark. What is not known is refused: a misspelt one would ask for something else.
type parameters struct {
	url.Values
	err error
}

func (q *request) parameters(known ...string) *parameters {
	values, err := url.ParseQuery(q.r.URL.RawQuery)
	p := &parameters{Values: values}
	if err != nil {
		p.err = invalid("the query is not understood: %v", err)
	}
	for name := range values {
		if !slices.Contains(known, name) {
			p.err = invalid("there is no parameter %q; there are %q", name, known)
		}
	}
	return p
}

// index returns an index of the log, 0 if there is none.
func (p *parameters) index(name string) uint64 {
	text := p.Get(name)
	if text == "" {
		return 0
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		p.err = invalid("%s=%q is no number", name, text)
	}
	return n
}

// number returns a whole number from 1 to most, or what holds if there is none.
func (p *parameters) number(name string, otherwise, most int) int {
	text := p.Get(name)
	if text == "" {
		return otherwise
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > most {
		p.err = invalid("%s=%q is not a number from 1 to %d", name, text, most)
		return otherwise
	}
	return n
}
