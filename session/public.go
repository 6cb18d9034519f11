package session

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
)

// How ids begin that are not shown to others, and those that are shown in their place.
const (
	privatePrefix = "priv"
	publicPrefix  = "publ"
)

// Private returns the id as one that nodes do not show to others: whoever knows the id of a session can close it and release its locks.
func (id ID) Private() ID {
	copy(id[:], privatePrefix)
	return id
}

// Fingerprint returns what is shown in place of an id to those who must not use it. Whoever knows the id recognizes it.
func (id ID) Fingerprint() ID {
	sum := sha256.Sum256(id[:])
	copy(id[:], publicPrefix)
	copy(id[len(publicPrefix):], sum[:])
	return id
}

// RetainedLease returns the ID of the lease that enforces the minimum hold time of the session's
// hold with the given token. It is as hard to guess as the session ID and does not reveal it.
func (id ID) RetainedLease(token uint64) ID {
	binary.BigEndian.PutUint64(id[8:], binary.BigEndian.Uint64(id[8:])^token)
	return id.Fingerprint()
}

func (id ID) begins(prefix string) bool { return bytes.HasPrefix(id[:], []byte(prefix)) }

// Public returns the id by which others know the session: of a private one its public id, of any other its id.
func (l Life) Public() ID {
	if l.ID.begins(privatePrefix) {
		return l.public()
	}
	return l.ID
}

// Shown returns the life as reads show it. An id that looks public was drawn by somebody who wants to be taken for another session.
func (l Life) Shown() Life {
	if l.ID.begins(publicPrefix) {
		return Life{ID: l.public(), Index: l.Index}
	}
	return Life{ID: l.Public(), Index: l.Index}
}

// public returns the index, which finds the session, and a part of a hash of its id, so that another session of this index, after a
// restore, has another public id.
func (l Life) public() (id ID) {
	copy(id[:], publicPrefix)
	binary.BigEndian.PutUint64(id[4:], l.Index)
	sum := sha256.Sum256(l.ID[:])
	copy(id[12:], sum[:])
	return id
}

// PublicIndex returns the index of the life that a public id names; ok is false if the id is not public.
func (id ID) PublicIndex() (index uint64, ok bool) {
	return binary.BigEndian.Uint64(id[4:]), id.begins(publicPrefix)
}
