package nodetypes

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
