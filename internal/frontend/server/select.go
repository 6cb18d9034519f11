package server

import (
	"strings"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// What one request for selected locks looks at: few enough for entries not to wait long. The client asks for the rest.
const (
	selectNames   = 2000
	selectHolders = 2 * selectNames
)

// selectLocks tells the locks that have a holder who is asked for, in the order of their names.
func (p *past) selectLocks(t *locktable.Table, clock time.Duration, ask *wire.List, r *wire.ListReply) {
	p.mu.Lock()
	defer p.mu.Unlock()
	now, room, holders := time.Now(), budget(replyBytes), selectHolders
	names := t.NamesAfter(ask.Prefix, ask.After, selectNames+1)
	for i, name := range names {
		if i == selectNames || holders <= 0 || len(r.Locks) == most(ask.Most) {
			r.More = true
			return
		}
		v, _ := t.Lock(name, wire.MostMax)
		holders -= len(v.Holders)
		for _, h := range v.Holders {
			held := max(clock-h.Since, p.ago(now, h.Since))
			if held < ask.HeldFor || !selects(ask, h) {
				continue
			}
			if !room.spend(len(name), len(h.Metadata)) {
				r.More = true
				return
			}
			s := summaryOf(v)
			s.HeldFor, s.Metadata = held, h.Metadata
			r.Locks = append(r.Locks, s)
			break
		}
		r.Next = name
	}
}

// selects reports whether a holder is asked for, however long he has held the lock.
func selects(ask *wire.List, h locktable.Holder) bool {
	if h.Ended != locktable.NotEnded {
		return false
	}
	if ask.Host == "" && ask.Holder == "" {
		return true
	}
	m, err := wire.DecodeMetadata(h.Metadata)
	return err == nil && (ask.Host == "" || sameHost(ask.Host, m.Host)) && strings.Contains(m.Identity, ask.Holder)
}

// sameHost compares names of machines. Some know themselves with their domain, others without.
func sameHost(a, b string) bool {
	hostA, domainA, _ := strings.Cut(a, ".")
	hostB, domainB, _ := strings.Cut(b, ".")
	return strings.EqualFold(hostA, hostB) && (domainA == "" || domainB == "" || strings.EqualFold(domainA, domainB))
}
