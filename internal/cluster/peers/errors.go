package peers

import (
	"errors"

	"github.com/lockd/lockd/raft/tcp"
)

// An ErrorCode identifies the cause of an error independently of its message. The values are part
// of the peer protocol and the admin API. Receivers must treat an unknown code like an empty one.
type ErrorCode string

// Error codes.
const (
	// CodeNotLeader means that the request was sent to a node that is not the leader. The request
	// is safe to retry.
	CodeNotLeader ErrorCode = "not_leader"
	// CodeNoLeader means that the node has no leader, probably because the quorum is lost.
	CodeNoLeader ErrorCode = "no_leader"
	// CodeRemoved means that a node was removed from its cluster.
	CodeRemoved ErrorCode = "removed"
	// CodeSeedUnreachable means that a join failed because no node responded at the seed address.
	CodeSeedUnreachable ErrorCode = "seed_unreachable"
	// CodeTLSMismatch means that a peer has incompatible TLS settings or certificates.
	CodeTLSMismatch ErrorCode = "tls_mismatch"
)

// codedError attaches an ErrorCode to an error.
type codedError struct {
	code ErrorCode
	err  error
}

func (e *codedError) Error() string { return e.err.Error() }

func (e *codedError) Unwrap() error { return e.err }

// WithCode returns an error that wraps err and has the given code. It returns err itself if err is
// nil or code is empty.
func WithCode(code ErrorCode, err error) error {
	if err == nil || code == "" {
		return err
	}
	return &codedError{code, err}
}

// CodeOf returns the outermost code that [WithCode] attached to err. If there is none, it returns
// CodeTLSMismatch for an error that wraps a [tcp.TLSError], and otherwise the empty code.
func CodeOf(err error) ErrorCode {
	if coded, ok := errors.AsType[*codedError](err); ok {
		return coded.code
	}
	if _, ok := errors.AsType[*tcp.TLSError](err); ok {
		return CodeTLSMismatch
	}
	return ""
}

// RemoteError is the wire representation of an error in a peer RPC response.
type RemoteError struct {
	Code    ErrorCode `json:"code,omitempty"`
	Message string    `json:"message"`
}
