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

	// The remaining actions require a KeyGuard.
	KeyConfirm KeyAction = 4 // set only the revision
	KeyExtend  KeyAction = 5 // make the key last for at least the TTL
	KeyTrim    KeyAction = 6 // remove the unused part of the margin
)

// NeedsSession reports whether even a guarded request needs a session for the action.
func (a KeyAction) NeedsSession() bool { return a != KeyCheck && a != KeyDelete && a != KeyConfirm }

// String returns the name of the action.
func (a KeyAction) String() string {
	if a > KeyTrim {
		return "KeyAction(" + strconv.Itoa(int(a)) + ")"
	}
	return [...]string{"check", "put", "renew", "delete", "confirm", "extend", "trim"}[a]
}

// KeyGuard keeps a change of keys from taking effect late. The zero value is no guard.
type KeyGuard struct {
	Term     uint64        // the only Raft term in which the request can take effect
	NotAfter time.Duration // the leader's uptime after which the request has no effect
	Revision uint64        // random revision for the keys that are put, renewed or confirmed
	Margin   time.Duration // time that is added to each TTL, to allow for a slow response
	Owner    uint64        // the gateway's client; limits on a session apply to each owner
}

// KeyState is the state of a lock, as far as it matters to a gateway.
type KeyState struct {
	InUse    bool   // true if the lock is in use
	IsKey    bool   // true if a valid key holds the lock
	Token    uint64 // token of the first hold; 0 if it is not valid
	Revision uint64 // revision of the key
	// Left is the time until the hold ends, or 2^63-1 if it has no deadline. For a key, it is at
	// most the last TTL, so a margin is not written back.
	Left       time.Duration
	Deadline   time.Duration // cluster time at which the key expires, or 2^63-1
	Age        time.Duration // cluster time since the key was put
	AcquiredAt time.Duration // the leader's uptime when the key was put; 0 if unknown
	Owner      uint64        // owner in the guard that put the key
	Breaking   bool          // true if an operator is breaking the hold
	Restored   bool          // true if the key predates a restore or recovery, and can only be deleted
	Value      []byte        `wire:"2048"` // value of the key
	Metadata   []byte        `wire:"4096"` // holder description; see Metadata
	Account    string        `wire:"256"`  // authenticated identity of the holder
}
