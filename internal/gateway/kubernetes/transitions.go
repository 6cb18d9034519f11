package kubernetes

import (
	"math"
	"strings"
	"sync"
)

// maxRememberedLeases limits the size of a transitions value.
const maxRememberedLeases = 10_000

// transitions continues spec.leaseTransitions from one hold to the next. A Lease disappears between
// holds, but a candidate polls it first, so the candidate's gateway has usually seen the previous
// holder. It is safe for concurrent use.
type transitions struct {
	mu     sync.Mutex // guards byName
	byName map[leaseName]lastHolder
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
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byName == nil || len(t.byName) >= maxRememberedLeases {
		t.byName = make(map[leaseName]lastHolder)
	}
	t.byName[n] = lastHolder{l.Spec.HolderIdentity, l.Spec.LeaseTransitions}
}

// resume sets the count of a new hold of n, unless the client has set one.
func (t *transitions) resume(n leaseName, spec *leaseSpec) {
	t.mu.Lock()
	defer t.mu.Unlock()
	last, ok := t.byName[n]
	if !ok || spec.LeaseTransitions != 0 {
		return
	}
	spec.LeaseTransitions = last.transitions
	if spec.HolderIdentity != last.identity && last.transitions < math.MaxInt32 {
		spec.LeaseTransitions++
	}
}
