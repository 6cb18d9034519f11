package httpapi

import (
	"context"
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
	"fmt"
	"net/http"
	"strconv"
	"time"

	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/security/access"
)

// request is an HTTP request together with its authenticated caller.
type request struct {
	w         http.ResponseWriter
	httpReq   *http.Request
	name      string // lock name or lease reference from the path or from a parameter
	arrivedAt time.Time
	traceCtx  context.Context //nolint:containedctx // request-scoped, as in http.Request
	host      string          // the caller's host
	identity  *access.Identity
	client    *callerClient

	hasPathParam bool // name is from the path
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
	// Without a length, the flush would start a chunked body, whose end needs a second write.
	w.Header().Set("Content-Length", strconv.Itoa(len(b)))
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
	options := []jsonv2.Options{json.DefaultOptionsV1(), jsontext.EscapeForHTML(false)}
	if indent != "" {
		options = append(options, jsontext.WithIndent(indent))
	}
	b, err := jsonv2.Marshal(v, options...)
	if err != nil {
		panic(fmt.Sprintf("httpapi: encode response of type %T: %v", v, err))
	}
	return append(apitypes.EscapeControls(b), '\n')
}
