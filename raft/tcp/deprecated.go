package tcp

import (
	"context"
)

// This file keeps the names of release 0.2.0 that have been replaced.

// Asker is the former name of [Caller].
//
// Deprecated: Use Caller instead.
type Asker = Caller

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
