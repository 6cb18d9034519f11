package peers

import (
	"errors"

	"github.com/lockd/lockd/lockd/nodetypes"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft/tcp"
)

// ErrNode is wrapped by the error of a command whose target node is unknown or ambiguous.
var ErrNode = errors.New("no such node")

// codedError attaches an ErrorCode to an error.
type codedError struct {
	code nodetypes.ErrorCode
	err  error
}

func (e *codedError) Error() string { return e.err.Error() }

func (e *codedError) Unwrap() error { return e.err }

// WithCode returns an error that wraps err and has the given code. It returns err itself if err is
// nil or code is empty.
func WithCode(code nodetypes.ErrorCode, err error) error {
	if err == nil || code == "" {
		return err
	}
	return &codedError{code, err}
}

// CodeOf returns the outermost code that [WithCode] attached to err. If there is none, it returns
// CodeTLSMismatch for an error that wraps a [tcp.TLSError], and otherwise the empty code.
func CodeOf(err error) nodetypes.ErrorCode {
	if coded, ok := errors.AsType[*codedError](err); ok {
		return coded.code
	}
	if _, ok := errors.AsType[*tcp.TLSError](err); ok {
		return nodetypes.CodeTLSMismatch
	}
	return ""
}

// RemoteError is the wire representation of an error in a peer RPC response.
type RemoteError struct {
	Code    nodetypes.ErrorCode `json:"code,omitempty"`
	Message string              `json:"message"`
	// Wraps lists the keys of the sentinels that the error wraps.
	Wraps []string `json:"wraps,omitempty"`
}

// sentinels are the errors that errors.Is matches across a peer RPC. The keys are part of the
// protocol.
var sentinels = map[string]error{"node": ErrNode, "quorum": membership.ErrQuorum}

func newRemoteError(err error) *RemoteError {
	remote := &RemoteError{Code: CodeOf(err), Message: err.Error()}
	for key, sentinel := range sentinels {
		if errors.Is(err, sentinel) {
			remote.Wraps = append(remote.Wraps, key)
		}
	}
	return remote
}

func (e *RemoteError) Error() string { return e.Message }

// Unwrap returns a [tcp.HandlerError] with the message, and the known sentinels in Wraps.
func (e *RemoteError) Unwrap() []error {
	errs := []error{&tcp.HandlerError{Reason: e.Message}}
	for _, key := range e.Wraps {
		if sentinel, ok := sentinels[key]; ok {
			errs = append(errs, sentinel)
		}
	}
	return errs
}
