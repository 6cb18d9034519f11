package kubernetes

import (
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/gateway"
)

// retryAfterSeconds is the delay before a client should repeat a retryable request.
const retryAfterSeconds = 1

// A statusError is a meta/v1 Status that describes a failed request. Clients identify the error by
// Reason.
type statusError struct {
	typeMeta
	Metadata struct{}       `json:"metadata"`
	Status   string         `json:"status"`
	Message  string         `json:"message"`
	Reason   string         `json:"reason"`
	Details  *statusDetails `json:"details,omitempty"`
	Code     int            `json:"code"`
}

type statusDetails struct {
	Name   string        `json:"name,omitempty"`
	Group  string        `json:"group,omitempty"`
	Kind   string        `json:"kind,omitempty"`
	Causes []statusCause `json:"causes,omitempty"`

	RetryAfterSeconds int64 `json:"retryAfterSeconds,omitempty"`
}

type statusCause struct {
	Reason  string `json:"reason"`
	Message string `json:"message"`
	Field   string `json:"field"`
}

// Error implements error.
func (s *statusError) Error() string { return s.Message }

// Unwrap returns the lockd error that corresponds to the status, or nil. It classifies the request
// in metrics.
func (s *statusError) Unwrap() error {
	switch s.Code {
	case http.StatusUnauthorized:
		return gateway.ErrUnauthenticated
	case http.StatusForbidden:
		return client.ErrForbidden
	case http.StatusServiceUnavailable:
		return client.ErrUnavailable
	}
	return nil
}

// isRoutine reports whether the status is a normal outcome of an election.
func (s *statusError) isRoutine() bool {
	return s.Details != nil && (s.Code == http.StatusNotFound || s.Code == http.StatusConflict)
}

// isRetryable reports whether the request had no effect and may succeed later.
func (s *statusError) isRetryable() bool {
	return s.Code == http.StatusTooManyRequests || s.Code == http.StatusServiceUnavailable
}

func newStatus(code int, reason, format string, args ...any) *statusError {
	return &statusError{
		Kind: "Status", APIVersion: "v1",
		Status:  "Failure",
		Message: fmt.Sprintf(format, args...),
		Reason:  reason,
		Code:    code,
	}
}

// leaseStatus returns a status whose message continues a sentence that starts with the Lease's
// name.
func leaseStatus(n leaseName, code int, reason, predicate string) *statusError {
	s := newStatus(code, reason, "%s.%s %q %s", resource, group, n.name, predicate)
	s.Details = &statusDetails{Name: n.name, Group: group, Kind: resource}
	return s
}

func notFound(n leaseName) error {
	return leaseStatus(n, http.StatusNotFound, "NotFound", "not found")
}

func alreadyExists(n leaseName) error {
	return leaseStatus(n, http.StatusConflict, "AlreadyExists", "already exists")
}

func conflict(n leaseName, format string, args ...any) error {
	return leaseStatus(n, http.StatusConflict, "Conflict", "cannot be updated: "+fmt.Sprintf(format, args...))
}

func forbidden(n leaseName, format string, args ...any) error {
	return leaseStatus(n, http.StatusForbidden, "Forbidden", "is forbidden: "+fmt.Sprintf(format, args...))
}

func invalidField(n leaseName, field, problem string) error {
	name := fmt.Sprintf("%.256s", n.name)
	s := newStatus(http.StatusUnprocessableEntity, "Invalid", "%s.%s %q is invalid: %s: %s",
		leaseKind, group, name, field, problem)
	s.Details = &statusDetails{
		Name: name, Group: group, Kind: leaseKind,
		Causes: []statusCause{{Reason: "FieldValueInvalid", Message: problem, Field: field}},
	}
	return s
}

func invalidPatch(n leaseName, err error) error {
	return invalidField(n, "patch", fmt.Sprintf("%.300v", err))
}

func badRequest(format string, args ...any) error {
	return newStatus(http.StatusBadRequest, "BadRequest", format, args...)
}

func unauthorized(message string) error {
	return newStatus(http.StatusUnauthorized, "Unauthorized", "%s", message)
}

// toStatus converts any error to a status.
func toStatus(err error) *statusError {
	if s, ok := errors.AsType[*statusError](err); ok {
		return s
	}
	code, reason := http.StatusServiceUnavailable, "ServiceUnavailable"
	switch {
	case errors.Is(err, gateway.ErrOutcomeUnknown), errors.Is(err, context.DeadlineExceeded):
		code, reason = http.StatusGatewayTimeout, "Timeout"
	case errors.Is(err, gateway.ErrUnauthenticated):
		code, reason = http.StatusUnauthorized, "Unauthorized"
	case errors.Is(err, client.ErrForbidden):
		code, reason = http.StatusForbidden, "Forbidden"
	case errors.Is(err, gateway.ErrForeign), errors.Is(err, gateway.ErrContended), errors.Is(err, client.ErrBroken):
		code, reason = http.StatusConflict, "Conflict"
	case errors.Is(err, client.ErrInvalid) && !errors.Is(err, client.ErrVersion):
		code, reason = http.StatusBadRequest, "BadRequest"
	case errors.Is(err, client.ErrOverloaded):
		code, reason = http.StatusTooManyRequests, "TooManyRequests"
	}
	return newStatus(code, reason, "%v", err)
}
