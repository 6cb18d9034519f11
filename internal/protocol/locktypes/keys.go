package locktypes

import (
	"strconv"
	"time"
)

// Limits on keys, the leases that a gateway holds for its clients. They keep the changes of one
// request within the size limit of a log entry.
const (
	MaxKeyValueLen    = 2 << 10          // maximum length of a key's value in bytes
	MaxKeyMetadataLen = 1 << 10          // maximum length of a key's metadata in bytes
	MinKeyTTL         = time.Millisecond // shortest TTL of a key
)

// KeyAction is the change that a request makes to one key. The numeric values are stored and must
// never change.
type KeyAction uint8

// Key actions.
const (
	KeyCheck  KeyAction = 0 // no change
	KeyPut    KeyAction = 1 // create or replace the key, with a new fencing token
	KeyRenew  KeyAction = 2 // set the value and TTL, and keep the fencing token
	KeyDelete KeyAction = 3 // release the key
)

// String returns the name of the action.
func (a KeyAction) String() string {
	if a > KeyDelete {
		return "KeyAction(" + strconv.Itoa(int(a)) + ")"
	}
	return [...]string{"check", "put", "renew", "delete"}[a]
}
