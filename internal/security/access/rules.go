package access

import (
	"crypto/rand"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/hex"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Verb is a kind of operation that a rule can permit.
type Verb string

// The verbs. Watch, Hold and Break each imply See.
const (
	See   Verb = "see"   // read a lock's holders, waiters and history
	Watch Verb = "watch" // receive events for a lock
	Hold  Verb = "hold"  // acquire, renew and hand over a lock
	Break Verb = "break" // end other clients' holds, and change the number of slots
	Admin Verb = "admin" // run admin commands and take snapshots; has no prefix
)

// Valid reports whether v is one of the defined verbs.
func (v Verb) Valid() bool { return slices.Contains([]Verb{See, Watch, Hold, Break, Admin}, v) }

// Anonymous is the name of the identity of unauthenticated clients.
const Anonymous = "anonymous"

// ErrUnknownCredential is returned for a credential that does not belong to any identity.
var ErrUnknownCredential = errors.New("unknown credential")

// Rules is a parsed rules file.
type Rules struct {
	identities  map[string]*Identity
	credentials []credentialEntry
	byCertName  map[string]*Identity // keyed by lowercase certificate name
	checksum    string
}

// Hash is the SHA-256 hash of a credential. Nodes store only hashes.
type Hash [sha256.Size]byte

type credentialEntry struct {
	hash     Hash
	identity *Identity
}

// HashOf returns the hash of a credential. It ignores surrounding white space, because credential
// files often end with a newline.
func HashOf(credential []byte) Hash {
	return sha256.Sum256([]byte(strings.TrimSpace(string(credential))))
}

// NewCredential returns the content of a new credential file.
func NewCredential() []byte { return []byte("lockd-" + rand.Text() + "\n") }

const hashPrefix = "sha256:"

// String returns the hash in the format of a rules file.
func (h Hash) String() string { return hashPrefix + hex.EncodeToString(h[:]) }

func parseHash(text string) (h Hash, err error) {
	digits, ok := strings.CutPrefix(strings.ToLower(strings.TrimSpace(text)), hashPrefix)
	b, err := hex.DecodeString(digits)
	if !ok || err != nil || len(b) != len(h) {
		return h, errors.New(
			`expected "sha256:" and 64 hexadecimal digits; generate one with lockd access credential FILE`,
		)
	}
	copy(h[:], b)
	return h, nil
}

// AuthInfo holds the credential and the certificate names that a client has presented.
type AuthInfo struct {
	Credential *Hash    // nil if the client sent none
	Names      []string // names in the client's verified certificate
}

// Identify returns the identity of a client. A credential takes precedence over a certificate. An
// unknown credential is an error, whereas a client with an unknown certificate is [Anonymous].
func (r *Rules) Identify(auth AuthInfo) (*Identity, error) {
	if auth.Credential != nil {
		var found *Identity
		for _, h := range r.credentials { // compare every hash, to avoid a timing side channel
			if subtle.ConstantTimeCompare(h.hash[:], auth.Credential[:]) == 1 {
				found = h.identity
			}
		}
		if found == nil {
			return nil, ErrUnknownCredential
		}
		return found, nil
	}
	for _, name := range auth.Names {
		if identity := r.byCertName[strings.ToLower(name)]; identity != nil {
			return identity, nil
		}
	}
	return r.identities[Anonymous], nil
}

// Identity returns the identity with the given name, or nil if there is none.
func (r *Rules) Identity(name string) *Identity { return r.identities[name] }

// Identities returns the names of all identities.
func (r *Rules) Identities() []string { return slices.Sorted(maps.Keys(r.identities)) }

// Checksum returns a short checksum of the rules file. Nodes compare it to detect differing rules.
func (r *Rules) Checksum() string { return r.checksum }

// Identity is a named set of permissions and quotas. It applies to all clients that authenticate as
// that name.
type Identity struct {
	Name   string
	Quota  Quota
	grants []Grant
}

// NodeIdentity returns the identity of a node certificate that the rules do not list, for admin
// requests.
func NodeIdentity() *Identity { return &Identity{Name: "(node)", grants: []Grant{{Verb: Admin}}} }

// Quota limits the concurrent resource usage of an identity. Limits are cluster-wide unless noted
// otherwise, and 0 means unlimited.
type Quota struct {
	Sessions uint32
	Holds    uint32 // includes leases and queued acquire requests
	Waits    uint32 // queued acquire requests
	Requests uint32 // per second

	Connections uint32 // per node
}

// Grant is a single permission from a rules file.
type Grant struct {
	Verb   Verb
	Prefix string // lock name prefix
	Line   int    // line number in the file
}

// String returns the grant in the format of a rules file.
func (g Grant) String() string {
	if g.Verb == Admin {
		return "admin: true"
	}
	return fmt.Sprintf("%s: %q", g.Verb, g.Prefix)
}

func (g Grant) covers(v Verb) bool { return g.Verb == v || (v == See && g.Verb != Admin) }

// Grants returns a copy of the identity's grants.
func (i *Identity) Grants() []Grant { return slices.Clone(i.grants) }

// Allows reports whether the identity may perform v on a lock, and returns the matching grant. The
// name may also be a prefix, which stands for all locks that start with it.
func (i *Identity) Allows(v Verb, name string) (Grant, bool) {
	for _, g := range i.grants {
		if g.covers(v) && strings.HasPrefix(name, g.Prefix) {
			return g, true
		}
	}
	return Grant{}, false
}

// AllowsAny reports whether the identity may perform v on at least one lock.
func (i *Identity) AllowsAny(v Verb) bool {
	return slices.ContainsFunc(i.grants, func(g Grant) bool { return g.covers(v) })
}

// AllowedPrefixes returns the prefixes of the locks that start with prefix and on which the
// identity may perform v. The result is sorted, and no element is a prefix of another.
func (i *Identity) AllowedPrefixes(v Verb, prefix string) []string {
	if _, ok := i.Allows(v, prefix); ok {
		return []string{prefix}
	}
	var granted, disjoint []string
	for _, g := range i.grants {
		if g.covers(v) && strings.HasPrefix(g.Prefix, prefix) {
			granted = append(granted, g.Prefix)
		}
	}
	slices.Sort(granted)
	for _, p := range granted {
		if len(disjoint) == 0 || !strings.HasPrefix(p, disjoint[len(disjoint)-1]) {
			disjoint = append(disjoint, p)
		}
	}
	return disjoint
}

// DenialMessage returns the error text for a denied operation. It lists the prefixes for which the
// operation is allowed.
func (i *Identity) DenialMessage(v Verb, name string) string {
	var prefixes []string
	for _, g := range i.grants {
		if g.covers(v) {
			prefixes = append(prefixes, strconv.Quote(g.Prefix))
		}
	}
	slices.Sort(prefixes)
	target := strconv.Quote(name)
	switch {
	case v == Admin:
		return i.Name + " may not administer the cluster"
	case len(prefixes) == 0:
		return fmt.Sprintf("%s may not %s any lock", i.Name, v)
	case name == "":
		target = "all locks"
	}
	return fmt.Sprintf("%s may %s only locks whose names begin with %s, not %s", i.Name, v,
		strings.Join(slices.Compact(prefixes), " or "), target)
}
