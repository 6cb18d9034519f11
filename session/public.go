package session

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
)

// Prefixes of private IDs, and of the public IDs that other clients see instead.
const (
	privatePrefix = "priv"
	publicPrefix  = "publ"
)

// Private returns id marked as private. Nodes do not reveal a private ID to other clients, because
// the ID is sufficient to close the session and release its locks.
func (id ID) Private() ID {
	copy(id[:], privatePrefix)
	return id
}

// Fingerprint returns a one-way hash of id. Nodes show it to clients that must not learn the ID
// itself. A client that has the ID can compute the same fingerprint.
func (id ID) Fingerprint() ID {
	sum := sha256.Sum256(id[:])
	copy(id[:], publicPrefix)
	copy(id[len(publicPrefix):], sum[:])
	return id
}

// RetainedLease returns a lease ID for the session's hold with the given token. If the hold ends
// before its minimum hold time, it continues as a lease with this ID. The result is as hard to
// guess as the session ID and does not reveal it.
func (id ID) RetainedLease(token uint64) ID {
	binary.BigEndian.PutUint64(id[8:], binary.BigEndian.Uint64(id[8:])^token)
	return id.Fingerprint()
}

func (id ID) hasPrefix(prefix string) bool { return bytes.HasPrefix(id[:], []byte(prefix)) }

// Public returns the ID under which other clients see the session. This is a derived ID if the
// session's ID is private, and the ID itself otherwise.
func (r Ref) Public() ID {
	if r.ID.hasPrefix(privatePrefix) {
		return r.derivePublicID()
	}
	return r.ID
}

// PublicRef returns the ref that queries report for the session. It replaces a private ID with a
// derived one. It also replaces an ID that already has the public prefix, because a client could
// choose such an ID to impersonate another session.
func (r Ref) PublicRef() Ref {
	if r.ID.hasPrefix(publicPrefix) {
		return Ref{ID: r.derivePublicID(), Index: r.Index}
	}
	return Ref{ID: r.Public(), Index: r.Index}
}

// derivePublicID builds a public ID from the opening index and part of a hash of the ID. The index
// locates the session. The hash distinguishes it from another session that has the same index after
// a restore.
func (r Ref) derivePublicID() (id ID) {
	copy(id[:], publicPrefix)
	binary.BigEndian.PutUint64(id[4:], r.Index)
	sum := sha256.Sum256(r.ID[:])
	copy(id[12:], sum[:])
	return id
}

// PublicIndex returns the opening index that is encoded in a public ID. If id is not a public ID,
// ok is false.
func (id ID) PublicIndex() (index uint64, ok bool) {
	return binary.BigEndian.Uint64(id[4:]), id.hasPrefix(publicPrefix)
}
