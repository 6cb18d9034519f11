package server

import (
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// These limits bound the work of one filtered List request, because no log entry can be applied
// while the request runs. The client requests the remaining locks in further pages.
const (
	maxScannedNames   = 2000
	maxScannedHolders = 2 * maxScannedNames
)

// listFiltered fills r with the locks that have a holder matching the filter in req, sorted by
// name.
func (lh *lockHistory) listFiltered(t *locktable.Table, clock time.Duration, req *wire.List, r *wire.ListReply) {
	lh.mu.Lock()
	defer lh.mu.Unlock()
	now, budget, holdersLeft := time.Now(), sizeBudget(maxResponseBytes), maxScannedHolders
	names := t.NamesAfter(req.Prefix, req.After, maxScannedNames+1)
	for i, name := range names {
		if i == maxScannedNames || holdersLeft <= 0 || len(r.Locks) == pageLimit(req.Limit) {
			r.More = true
			return
		}
		v, _ := t.Lock(name, wire.MaxEntries)
		holdersLeft -= len(v.Holders)
		for _, h := range v.Holders {
			heldFor := max(clock-h.Since, lh.ageLocked(now, h.Since))
			if heldFor < req.HeldFor || !matchesHolder(req, h) {
				continue
			}
			if !budget.reserve(len(name), len(h.Metadata)) {
				r.More = true
				return
			}
			s := toWireSummary(v)
			s.HeldFor, s.Metadata = heldFor, h.Metadata
			r.Locks = append(r.Locks, s)
			break
		}
		r.Next = name
	}
}

// matchesHolder reports whether h is an active holder that matches the host and identity filters.
func matchesHolder(req *wire.List, h locktable.Holder) bool {
	if h.Ended != locktable.NotEnded {
		return false
	}
	if req.Host == "" && req.Holder == "" {
		return true
	}
	m, err := wire.DecodeMetadata(h.Metadata)
	return err == nil && (req.Host == "" || sameHost(req.Host, m.Host)) && strings.Contains(m.Identity, req.Holder)
}

// sameHost compares host names. The domains are ignored unless both names are fully qualified.
func sameHost(a, b string) bool {
	hostA, domainA, _ := strings.Cut(a, ".")
	hostB, domainB, _ := strings.Cut(b, ".")
	return strings.EqualFold(hostA, hostB) && (domainA == "" || domainB == "" || strings.EqualFold(domainA, domainB))
}
