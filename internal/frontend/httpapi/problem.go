package httpapi

import (
	"errors"
	"fmt"
	"math"
	"net/http"
	"strconv"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/frontend/httpinput"
)

// problem is an error response in the format of RFC 9457.
type problem struct {
	Type     string                `json:"type"`
	Title    string                `json:"title"`
	Status   int                   `json:"status"`
	Detail   string                `json:"detail"`
	Code     string                `json:"code"`      // machine-readable error code
	ExitCode int                   `json:"exit_code"` // exit code of the CLI for the same error
	Hint     string                `json:"hint,omitempty"`
	Why      *apitypes.Explanation `json:"why,omitempty"` // reason why the lock was not granted

	retryAfter time.Duration // value of the Retry-After header; 0 omits it
}

// Error implements error.
func (p *problem) Error() string { return p.Detail }

func invalidRequest(format string, args ...any) error {
	return &problem{
		Status:   http.StatusBadRequest,
		Code:     "invalid",
		Detail:   fmt.Sprintf(format, args...),
		ExitCode: apitypes.ExitUsage,
	}
}

func overloadedError(detail string) error {
	return &problem{
		Status:     http.StatusServiceUnavailable,
		Code:       "overloaded",
		Detail:     detail + "; retry in a second or use another node",
		ExitCode:   apitypes.ExitUnavailable,
		retryAfter: time.Second,
	}
}

// toProblem converts an error to an error response.
func toProblem(err error) *problem {
	if p, ok := errors.AsType[*problem](err); ok {
		return p
	}
	if e, ok := errors.AsType[*httpinput.Error](err); ok {
		switch e.Status {
		case http.StatusRequestEntityTooLarge:
			return &problem{Status: e.Status, Code: "too-large", Detail: e.Message}
		case http.StatusUnsupportedMediaType:
			return &problem{Status: e.Status, Code: "media-type", Detail: e.Message}
		}
		return toProblem(invalidRequest("%s", e.Message))
	}
	p := &problem{Detail: err.Error()}
	if e, ok := errors.AsType[*client.Error](err); ok {
		clientErr := *e
		clientErr.Endpoint = "" // omit the placeholder address of the local node
		p.Detail, p.retryAfter = clientErr.Error(), e.RetryAfter
	}
	p.Detail = strings.TrimPrefix(p.Detail, "lockd: ")
	info := apitypes.LookupError(err)
	if errors.Is(err, client.ErrOverloaded) {
		p.retryAfter = max(p.retryAfter, time.Second)
	}
	if errors.Is(err, client.ErrClosed) {
		info, p.Detail = apitypes.LookupError(client.ErrUnavailable), errShuttingDown.Error()
	}
	p.Status = info.Status
	p.Code = info.Code
	p.ExitCode = info.ExitCode
	p.Hint = info.Remedy
	return p
}

// withDefaults returns a copy of p with Type, Title and the exit code filled in.
func (p *problem) withDefaults() problem {
	body := *p
	body.Type, body.Title = "about:blank", strings.ReplaceAll(p.Code, "-", " ")
	switch {
	case body.Status == http.StatusUnauthorized:
		body.ExitCode = apitypes.ExitDenied
	case body.ExitCode == 0 && body.Code != codeSkipped:
		body.ExitCode = apitypes.ExitFailure
	}
	return body
}

// writeProblem sends an error response.
func writeProblem(w http.ResponseWriter, p *problem) {
	body := p.withDefaults()
	if body.Status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Bearer realm="lockd"`)
	}
	if body.retryAfter > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(body.retryAfter.Seconds()))))
	}
	// A write error means that the caller disconnected.
	_ = writeJSON(w, body.Status, "application/problem+json", body)
}
