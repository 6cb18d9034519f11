package lockd

import (
	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/lockd/nodetypes"
)

// An ErrorCode identifies the cause of a cluster error independently of its message. Later versions
// may add codes; treat an unknown code like an empty one.
type ErrorCode = nodetypes.ErrorCode

// Error codes.
const (
	// CodeNotLeader means that leadership changed during the request, which is safe to retry.
	CodeNotLeader ErrorCode = nodetypes.CodeNotLeader
	// CodeNoLeader means that the node has no leader, probably because the quorum is lost.
	CodeNoLeader ErrorCode = nodetypes.CodeNoLeader
	// CodeRemoved means that the node was removed from its cluster.
	CodeRemoved ErrorCode = nodetypes.CodeRemoved
	// CodeSeedUnreachable means that [Server.Join] found no node at the seed address.
	CodeSeedUnreachable ErrorCode = nodetypes.CodeSeedUnreachable
	// CodeTLSMismatch means that a peer has incompatible TLS settings or certificates.
	CodeTLSMismatch ErrorCode = nodetypes.CodeTLSMismatch
)

// ErrorCodeHeader is the HTTP header, Lockd-Error-Code, that carries the ErrorCode of an error
// response from the admin endpoints. It is absent if the error has no code.
const ErrorCodeHeader = admin.ErrorCodeHeader

// ErrorCodeOf returns the code of an error from a [Server] method, or "" if it has none.
func ErrorCodeOf(err error) ErrorCode { return peers.CodeOf(err) }
