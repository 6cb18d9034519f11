package reads

import (
	"strings"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// Costs of filtering, in the unit of maxPageCost.
const (
	searchBytesPerCost = 64 // bytes of a name that can be searched at a cost of 1
	decodeCost         = 5  // cost of decoding the metadata of a holder
)

// listFilter applies the filters of a List request, and tracks the cost of doing so.
type listFilter struct {
	req    *wire.List
	search string                                  // req.Search in lowercase
	holder string                                  // req.Holder in lowercase
	age    func(since time.Duration) time.Duration // returns the time elapsed since a cluster time
	cost   int
}

func newListFilter(req *wire.List, age func(time.Duration) time.Duration) listFilter {
	return listFilter{req: req, search: strings.ToLower(req.Search), holder: strings.ToLower(req.Holder), age: age}
}

// match reports whether a lock passes the filters, and returns its oldest active hold that does.
// The hold is zero if the lock has no active hold.
func (f *listFilter) match(lock locktable.ScannedLock) (hold locktable.ActiveHold, ok bool) {
	f.cost++
	if f.search != "" {
		f.cost += len(lock.Name()) / searchBytesPerCost
		if !strings.Contains(strings.ToLower(lock.Name()), f.search) {
			return hold, false
		}
	}
	for h := range lock.ActiveHolds {
		if !f.req.FilterByHolder {
			return h, true
		}
		if f.age(h.Since) < f.req.HeldFor {
			break // the remaining holds are younger
		}
		if f.matchesClient(h.Metadata) {
			return h, true
		}
	}
	return hold, !f.req.FilterByHolder
}

// matchesClient reports whether the metadata of a holder matches the host and identity filters.
func (f *listFilter) matchesClient(metadata []byte) bool {
	if f.req.Host == "" && f.req.Holder == "" {
		return true
	}
	f.cost += decodeCost
	m, err := wire.DecodeMetadata(metadata)
	return err == nil && (f.req.Host == "" || sameHost(f.req.Host, m.Host)) &&
		(f.holder == "" || strings.Contains(strings.ToLower(m.Identity), f.holder))
}

// sameHost compares host names. The domains are ignored unless both names are fully qualified.
func sameHost(a, b string) bool {
	hostA, domainA, _ := strings.Cut(a, ".")
	hostB, domainB, _ := strings.Cut(b, ".")
	return strings.EqualFold(hostA, hostB) && (domainA == "" || domainB == "" || strings.EqualFold(domainA, domainB))
}
