package access

import (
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

// Verb is something that an identity may do.
type Verb string

// The verbs. Whoever may watch, hold or break a lock may see it too.
const (
	See   Verb = "see"   // read who holds a lock, who waits for it, and its past
	Watch Verb = "watch" // be told of its changes
	Hold  Verb = "hold"  // acquire, renew and hand on
	Break Verb = "break" // end the holds of others, and change the number of slots
	Admin Verb = "admin" // give orders to the cluster, and take snapshots; it is about no lock
)

// Known reports whether it is one of them.
func (v Verb) Known() bool { return slices.Contains([]Verb{See, Watch, Hold, Break, Admin}, v) }

// Anonymous is the name of the identity of those who prove none.
const Anonymous = "anonymous"

// ErrUnknown is returned for a credential that no identity has.
var ErrUnknown = errors.New("no identity has this credential")

// Rules are what a file allows.
type Rules struct {
	identities map[string]*Identity
	hashes     []hashed
	names      map[string]*Identity // of certificates
	sum        string
}

// Hash is what a node knows of a credential.
type Hash [sha256.Size]byte

type hashed struct {
	hash Hash
	of   *Identity
}

// HashOf returns the hash of a credential. Blanks around it do not count, as files often end with a newline.
func HashOf(credential []byte) Hash {
	return sha256.Sum256([]byte(strings.TrimSpace(string(credential))))
}

const hashPrefix = "sha256:"

// String returns the hash as it stands in a file.
func (h Hash) String() string { return hashPrefix + hex.EncodeToString(h[:]) }

func parseHash(text string) (h Hash, err error) {
	digits, ok := strings.CutPrefix(strings.ToLower(strings.TrimSpace(text)), hashPrefix)
	b, err := hex.DecodeString(digits)
	if !ok || err != nil || len(b) != len(h) {
		return h, errors.New(`it is not "sha256:" and 64 hexadecimal digits; lockd access credential FILE makes one`)
	}
	copy(h[:], b)
	return h, nil
}

// Proof is what somebody has shown to be known.
type Proof struct {
	Credential *Hash    // nil: none
	Names      []string // of a certificate that was checked
}

// Identify returns who somebody is. A credential goes before a certificate; a wrong one is an error.
func (r *Rules) Identify(p Proof) (*Identity, error) {
	if p.Credential != nil {
		var found *Identity
		for _, h := range r.hashes { // all of them, so that the time tells nothing
			if subtle.ConstantTimeCompare(h.hash[:], p.Credential[:]) == 1 {
				found = h.of
			}
		}
		if found == nil {
			return nil, ErrUnknown
		}
		return found, nil
	}
	for _, name := range p.Names {
		if who := r.names[strings.ToLower(name)]; who != nil {
			return who, nil
		}
	}
	return r.identities[Anonymous], nil
}

// Identity returns the identity of a name, nil if there is none.
func (r *Rules) Identity(name string) *Identity { return r.identities[name] }

// Identities returns the names of all identities.
func (r *Rules) Identities() []string { return slices.Sorted(maps.Keys(r.identities)) }

// Sum returns a short text that differs between different rules: nodes compare it.
func (r *Rules) Sum() string { return r.sum }

// Identity is somebody with the same rights wherever they come from.
type Identity struct {
	Name   string
	AtMost Quota
	grants []Grant
}

// Quota is how much an identity may have at a time, over the whole cluster; 0 is without limit.
type Quota struct {
	Sessions uint32
	Holds    uint32 // of locks, by its sessions and as leases; what it waits for counts too
	Waits    uint32
	Requests uint32 // in a second

	Connections uint32 // to one node
}

// Grant is one line that allows something.
type Grant struct {
	Verb   Verb
	Prefix string // of the names of locks
	Line   int    // in the file
}

// String returns the grant as it stands in a file.
func (g Grant) String() string {
	if g.Verb == Admin {
		return "admin: true"
	}
	return fmt.Sprintf("%s: %q", g.Verb, g.Prefix)
}

func (g Grant) covers(v Verb) bool { return g.Verb == v || v == See && g.Verb != Admin }

// Grants returns all that the identity may do.
func (i *Identity) Grants() []Grant { return slices.Clone(i.grants) }

// May returns what allows an identity to do something with a lock, or with all locks whose names begin so.
func (i *Identity) May(v Verb, name string) (Grant, bool) {
	for _, g := range i.grants {
		if g.covers(v) && strings.HasPrefix(name, g.Prefix) {
			return g, true
		}
	}
	return Grant{}, false
}

// Somewhere reports whether the identity may do something with any lock at all.
func (i *Identity) Somewhere(v Verb) bool {
	return slices.ContainsFunc(i.grants, func(g Grant) bool { return g.covers(v) })
}

// Refusal says in words why the identity may not do something with a lock, and what it may.
func (i *Identity) Refusal(v Verb, name string) string {
	var places []string
	for _, g := range i.grants {
		if g.covers(v) {
			places = append(places, strconv.Quote(g.Prefix))
		}
	}
	slices.Sort(places)
	what := strconv.Quote(name)
	switch {
	case v == Admin:
		return i.Name + " may not administer the cluster"
	case len(places) == 0:
		return fmt.Sprintf("%s may not %s any lock", i.Name, v)
	case name == "":
		what = "all"
	}
	return fmt.Sprintf("%s may %s only locks whose names begin with %s, not %s", i.Name, v, strings.Join(slices.Compact(places), " or "), what)
}
