package lockd

import (
	"context"
	"net/http"

	"github.com/lockd/lockd/internal/cluster/peers"
)

// An ErrorCode identifies the cause of a cluster error independently of its message. Later versions
// may add codes; treat an unknown code like an empty one.
type ErrorCode = peers.ErrorCode

// Error codes.
const (
	// CodeNotLeader means that leadership changed during the request, which is safe to retry.
	CodeNotLeader = peers.CodeNotLeader
	// CodeNoLeader means that the node has no leader, probably because the quorum is lost.
	CodeNoLeader = peers.CodeNoLeader
	// CodeRemoved means that the node was removed from its cluster.
	CodeRemoved = peers.CodeRemoved
	// CodeSeedUnreachable means that [Server.Join] found no node at the seed address.
	CodeSeedUnreachable = peers.CodeSeedUnreachable
	// CodeTLSMismatch means that a peer has incompatible TLS settings or certificates.
	CodeTLSMismatch = peers.CodeTLSMismatch
)

// ErrorCodeHeader is the HTTP header that carries the ErrorCode, if there is one, in an error
// response from /ready, /keyring or a path under /cluster/.
const ErrorCodeHeader = "Lockd-Error-Code"

// ErrorCodeOf returns the code of an error from a [Server] method, or "" if it has none.
func ErrorCodeOf(err error) ErrorCode { return peers.CodeOf(err) }

// ResponseErrorCode returns the code of an error response from a node's HTTP port, or the empty
// code if it has none. Versions up to 0.2.0 do not set [ErrorCodeHeader], so without that header
// the code is derived from the body.
func ResponseErrorCode(header http.Header, body string) ErrorCode {
	if code := header.Get(ErrorCodeHeader); code != "" {
		return ErrorCode(code)
	}
	return peers.LegacyCode(body)
}

// responseHeaderKey is the context key for the header of the HTTP response.
type responseHeaderKey struct{}

// withResponseHeader makes the response header available to setErrorCode.
func withResponseHeader(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		next.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), responseHeaderKey{}, w.Header())))
	})
}

// setErrorCode sets ErrorCodeHeader in the response to the HTTP request of ctx if err has a code.
// It returns err.
func setErrorCode(ctx context.Context, err error) error {
	header, ok := ctx.Value(responseHeaderKey{}).(http.Header)
	if code := ErrorCodeOf(err); ok && code != "" {
		header.Set(ErrorCodeHeader, string(code))
	}
	return err
}
