package client

import (
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"
)

// A LeaseID identifies a lease. It authorizes renewing and releasing the lease, so treat it as a
// secret.
type LeaseID [16]byte

// String returns the ID in hexadecimal.
func (id LeaseID) String() string { return hex.EncodeToString(id[:]) }

// A LeaseRef contains everything that a process needs to renew, release or take over a lease.
type LeaseRef struct {
	Name  string // lock name; for a hold of several locks, any one of them
	ID    LeaseID
	Token uint64
}

// String returns the reference in the form ID.TOKEN.NAME, for use in scripts. [ParseLeaseRef]
// parses it.
func (r LeaseRef) String() string {
	return r.ID.String() + "." + strconv.FormatUint(r.Token, 10) + "." + r.Name
}

// ParseLeaseRef parses the output of [LeaseRef.String]. It ignores a final line ending, which a
// name cannot contain. Its errors do not include s, which contains a secret.
func ParseLeaseRef(s string) (LeaseRef, error) {
	id, rest, _ := strings.Cut(strings.TrimRight(s, "\r\n"), ".")
	number, name, ok := strings.Cut(rest, ".")
	raw, err := hex.DecodeString(id)
	if !ok || err != nil || len(raw) != len(LeaseID{}) || name == "" {
		return LeaseRef{}, fmt.Errorf("%w: a lease reference is ID.TOKEN.NAME, as returned with the lease", ErrInvalid)
	}
	token, err := strconv.ParseUint(number, 10, 64)
	if err != nil {
		return LeaseRef{}, fmt.Errorf("%w: the token in the lease reference is not a number", ErrInvalid)
	}
	return LeaseRef{Name: name, ID: LeaseID(raw), Token: token}, nil
}
