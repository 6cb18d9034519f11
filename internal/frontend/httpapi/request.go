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

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/internal/security/access"
)

// request is an HTTP request together with its authenticated caller.
type request struct {
	w         http.ResponseWriter
	httpReq   *http.Request
	name      string // lock name or lease reference from the path
	arrivedAt time.Time
	traceCtx  context.Context //nolint:containedctx // request-scoped, as in http.Request
	host      string          // the caller's host
	identity  *access.Identity
	gateway   *gateway
}

// timeoutContext returns a context that is canceled with the request, or after requestTimeout.
func (req *request) timeoutContext() (context.Context, context.CancelFunc) {
	return context.WithTimeout(req.traceCtx, requestTimeout)
}

// response is the result of a successful request.
type response struct {
	body          any    // encoded as JSON; nil sends 204 No Content
	onUndelivered func() // called if the response cannot be delivered; may be nil
	written       bool   // the handler has already written the response
}

func jsonResponse(body any) (*response, error) { return &response{body: body}, nil }

// send writes the response. An error means that the caller disconnected.
func (resp *response) send(w http.ResponseWriter) error {
	if resp.written {
		return nil
	}
	if resp.body == nil {
		w.WriteHeader(http.StatusNoContent)
		return nil
	}
	return writeJSON(w, http.StatusOK, "application/json", resp.body)
}

func writeJSON(w http.ResponseWriter, status int, mediaType string, body any) error {
	b := encodeJSON(body, "  ")
	w.Header().Set("Content-Type", mediaType)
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

// encodeJSON returns v as JSON with a trailing newline. If indent is empty, the result is a single
// line. HTML characters such as & are not escaped, so that scripts can extract a URL with sed.
func encodeJSON(v any, indent string) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	e.SetIndent("", indent)
	if err := e.Encode(v); err != nil {
		panic(fmt.Sprintf("httpapi: encode response of type %T: %v", v, err))
	}
	return apitypes.EscapeControls(b.Bytes())
}

// decodeBody decodes the JSON body of the request into dst. An empty body leaves dst unchanged.
func (req *request) decodeBody(dst any) error {
	if req.httpReq.ContentLength == 0 {
		return nil
	}
	mediaType, _, err := mime.ParseMediaType(req.httpReq.Header.Get("Content-Type"))
	if err != nil || mediaType != "application/json" {
		return &problem{
			Status: http.StatusUnsupportedMediaType,
			Code:   "media-type",
			Detail: "Content-Type must be application/json",
		}
	}
	d := json.NewDecoder(http.MaxBytesReader(req.w, req.httpReq.Body, maxBodySize))
	d.DisallowUnknownFields()
	err = d.Decode(dst)
	if err == nil {
		if _, tokenErr := d.Token(); !errors.Is(tokenErr, io.EOF) {
			err = errors.New("unexpected data after the JSON value")
		}
	}
	if _, tooLarge := errors.AsType[*http.MaxBytesError](err); tooLarge {
		return &problem{
			Status: http.StatusRequestEntityTooLarge,
			Code:   "too-large",
			Detail: fmt.Sprintf("request body exceeds %d bytes", maxBodySize),
		}
	}
	if err != nil {
		return invalidRequest("invalid request body: %v", err)
	}
	return nil
}

// duration is a time.Duration that is encoded in JSON as a string, such as "60s".
type duration time.Duration

// UnmarshalJSON implements json.Unmarshaler.
func (d *duration) UnmarshalJSON(b []byte) error {
	var text string
	if json.Unmarshal(b, &text) != nil {
		return fmt.Errorf("invalid duration %s: use a string with a unit, such as \"60s\"", b)
	}
	parsed, err := apitypes.ParseDuration(text)
	*d = duration(parsed)
	return err
}

// queryParams holds the query parameters of a request and the last error from parsing them. Unknown
// parameters are errors, because ignoring a misspelled one would change the meaning of the request.
type queryParams struct {
	url.Values
	err error
}

func (req *request) query(allowed ...string) *queryParams {
	values, err := url.ParseQuery(req.httpReq.URL.RawQuery)
	p := &queryParams{Values: values}
	if err != nil {
		p.err = invalidRequest("invalid query string: %v", err)
	}
	for name := range values {
		if !slices.Contains(allowed, name) {
			p.err = invalidRequest("unknown query parameter %q (allowed: %q)", name, allowed)
		}
	}
	return p
}

// logIndex parses a parameter as a log index. It returns 0 if the parameter is absent.
func (p *queryParams) logIndex(name string) uint64 {
	text := p.Get(name)
	if text == "" {
		return 0
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		p.err = invalidRequest("invalid %s %q: must be a non-negative integer", name, text)
	}
	return n
}

// limit parses the parameter "limit" as an integer from 1 to maxPageSize. It returns fallback if
// the parameter is absent.
func (p *queryParams) limit(fallback int) int {
	text := p.Get("limit")
	if text == "" {
		return fallback
	}
	n, err := strconv.Atoi(text)
	if err != nil || n < 1 || n > maxPageSize {
		p.err = invalidRequest("invalid limit %q: must be an integer from 1 to %d", text, maxPageSize)
		return fallback
	}
	return n
}

// boolean parses a parameter as true or false. It returns false if the parameter is absent, and
// true if it has no value.
func (p *queryParams) boolean(name string) bool {
	text := p.Get(name)
	if text == "" {
		return p.Has(name)
	}
	b, err := strconv.ParseBool(text)
	if err != nil {
		p.err = invalidRequest("invalid %s %q: must be true or false", name, text)
	}
	return b
}

// readOptions returns the client options for the parameter "stale". A stale read does not request
// liveness, so that it never waits for the leader.
func (p *queryParams) readOptions() []client.ReadOption {
	if p.boolean("stale") {
		return []client.ReadOption{client.Stale()}
	}
	return []client.ReadOption{client.WithLiveness()}
}
