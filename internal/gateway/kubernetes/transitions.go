package kubernetes

import (
	"math"
	"strings"

	lru "github.com/hashicorp/golang-lru/v2"
)

// maxRememberedLeases limits the size of a transitions value.
const maxRememberedLeases = 10_000

// transitions continues spec.leaseTransitions from one hold to the next. A Lease disappears between
// holds, but a candidate polls it first, so the candidate's gateway has usually seen the previous
// holder. It is safe for concurrent use.
type transitions struct {
	byName *lru.Cache[leaseName, lastHolder]
}

func newTransitions() *transitions {
	byName, _ := lru.New[leaseName, lastHolder](maxRememberedLeases) // the size is valid
	return &transitions{byName}
}

type lastHolder struct {
	identity    string // empty after a release
	transitions int32
}

// observe records a Lease that is sent to a client.
func (t *transitions) observe(l *lease) {
	if strings.HasPrefix(l.Spec.HolderIdentity, foreignPrefix) {
		return
	}
	// The names may be small parts of a large request.
	n := leaseName{strings.Clone(l.Metadata.Namespace), strings.Clone(l.Metadata.Name)}
	t.byName.Add(n, lastHolder{l.Spec.HolderIdentity, l.Spec.LeaseTransitions})
}

// resume sets the count of a new hold of n, unless the client has set one.
func (t *transitions) resume(n leaseName, spec *leaseSpec) {
	last, ok := t.byName.Peek(n)
	if !ok || spec.LeaseTransitions != 0 {
		return
	}
	spec.LeaseTransitions = last.transitions
	if spec.HolderIdentity != last.identity && last.transitions < math.MaxInt32 {
		spec.LeaseTransitions++
	}
}
