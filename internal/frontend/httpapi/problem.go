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
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// problem is an error as RFC 9457 has it.
type problem struct {
	Type   string        `json:"type"`
	Title  string        `json:"title"`
	Status int           `json:"status"`
	Detail string        `json:"detail"`
	Code   string        `json:"code"`      // a word for programs
	Exit   int           `json:"exit_code"` // of a command that fails so
	Hint   string        `json:"hint,omitempty"`
	Why    *apitypes.Why `json:"why,omitempty"` // why the lock was not granted

	after time.Duration // until it is worth to try again; 0: nobody knows
}

// Error implements error.
func (p *problem) Error() string { return p.Detail }

func invalid(format string, args ...any) error {
	return &problem{Status: http.StatusBadRequest, Code: "invalid", Detail: fmt.Sprintf(format, args...), Exit: apitypes.ExitUsage}
}

func overloaded(detail string) error {
	return &problem{
		Status: http.StatusServiceUnavailable, Code: "overloaded", Detail: detail + "; try again in a second, or another node", Exit: apitypes.ExitUnavailable,
		after: time.Second,
	}
}

// problemOf says what an error means to the caller.
func problemOf(err error) *problem {
	if p, ok := errors.AsType[*problem](err); ok {
		return p
	}
	p := &problem{Detail: err.Error()}
	if e, ok := errors.AsType[*client.Error](err); ok {
		told := *e
		told.Endpoint = "" // this node
		p.Detail, p.after = told.Error(), e.RetryAfter
	}
	p.Detail = strings.TrimPrefix(p.Detail, "lockd: ")
	t := apitypes.TroubleOf(err)
	if errors.Is(err, client.ErrDeadlock) { // it is an ErrNotAcquired too
		t = apitypes.TroubleOf(client.ErrDeadlock)
	}
	if errors.Is(err, client.ErrClosed) {
		t, p.Detail = apitypes.TroubleOf(client.ErrUnavailable), errClosing.Error()
	}
	p.Status, p.Code, p.Exit, p.Hint = t.Status, t.Code, t.Exit, t.Remedy
	return p
}

// full returns the problem with what follows from the rest.
func (p *problem) full() problem {
	full := *p
	full.Type, full.Title = "about:blank", strings.ReplaceAll(p.Code, "-", " ")
	switch {
	case full.Status == http.StatusUnauthorized:
		full.Exit = apitypes.ExitDenied
	case full.Exit == 0:
		full.Exit = apitypes.ExitFailure
	}
	return full
}

// refuse answers with a problem.
func refuse(w http.ResponseWriter, p *problem) {
	full := p.full()
	if full.Status == http.StatusUnauthorized {
		w.Header().Set("WWW-Authenticate", `Bearer realm="lockd"`)
	}
	if full.after > 0 {
		w.Header().Set("Retry-After", strconv.Itoa(int(math.Ceil(full.after.Seconds()))))
	}
	_ = writeJSON(w, full.Status, "application/problem+json", full) // who is gone needs no answer
}
