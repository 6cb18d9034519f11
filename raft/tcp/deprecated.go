package tcp

import (
	"context"
)

// This file keeps the names of release 0.2.0 that have been replaced.

// Asker is the former name of [Caller].
//
// Deprecated: Use Caller instead.
type Asker = Caller

// DeclinedError is the former name of [HandlerError].
//
// Deprecated: Use HandlerError instead.
type DeclinedError = HandlerError

// RefusedError is the former name of [HandshakeError].
//
// Deprecated: Use HandshakeError instead.
type RefusedError = HandshakeError

// RejectedError is the former name of [SnapshotRejectedError].
//
// Deprecated: Use SnapshotRejectedError instead.
type RejectedError = SnapshotRejectedError

// CodeBad is the former name of [CodeBadHello].
//
// Deprecated: Use CodeBadHello instead.
const CodeBad = CodeBadHello

// CodeCluster is the former name of [CodeClusterMismatch].
//
// Deprecated: Use CodeClusterMismatch instead.
const CodeCluster = CodeClusterMismatch

// CodeIdentity is the former name of [CodeIdentityMismatch].
//
// Deprecated: Use CodeIdentityMismatch instead.
const CodeIdentity = CodeIdentityMismatch

// CodeVersion is the former name of [CodeVersionMismatch].
//
// Deprecated: Use CodeVersionMismatch instead.
const CodeVersion = CodeVersionMismatch

// MaxAskBytes is the former name of [MaxCallBytes].
//
// Deprecated: Use MaxCallBytes instead.
const MaxAskBytes = MaxCallBytes

// Ask is the former name of [Transport.Call].
//
// Deprecated: Use Call instead.
func (t *Transport) Ask(ctx context.Context, address string, req []byte) ([]byte, error) {
	return t.Call(ctx, address, req)
}
