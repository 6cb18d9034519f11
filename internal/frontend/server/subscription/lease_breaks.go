package subscription

import (
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/replica"
)

// This file notifies the holder of a lease of a break at its next renewal, because such a holder is
// usually not connected when the break is applied. The notification is only informational: the
// outcome of the renewal determines whether the lease is still valid.

// maxBrokenLeases is the number of ended leases for which a node keeps the details of the break.
const maxBrokenLeases = 1024

// brokenLeases holds the revocations of the most recent leases that a break has ended. The zero
// value is empty.
type brokenLeases struct {
	byToken map[uint64]*wire.Revoked
	order   []uint64 // tokens, oldest first
}

// record stores a revocation for each broken lease that the applied entry has ended.
func (l *brokenLeases) record(a replica.Applied) {
	for i := range a.Events {
		e := &a.Events[i]
		if e.Broken == nil || e.How != locktable.Broken || e.Session != (wire.Ref{}) || l.byToken[e.Token] != nil {
			continue
		}
		if l.byToken == nil {
			l.byToken = make(map[uint64]*wire.Revoked)
		}
		if len(l.order) == maxBrokenLeases {
			delete(l.byToken, l.order[0])
			l.order = l.order[1:]
		}
		l.order = append(l.order, e.Token)
		l.byToken[e.Token] = &wire.Revoked{
			Name: e.Name, Token: e.Token, EndReason: e.How, Index: uint64(a.Index), Clock: e.At,
			Operator: e.Broken.By, Reason: e.Broken.Reason, OperatorAccount: e.Broken.Account,
		}
	}
}

// SendLeaseBreak sends the pending or completed break of the lease that a renewal or takeover
// refers to, if this node has a record of one. It must be called before the response is sent.
func (s *Subscriber) SendLeaseBreak(name string, token uint64, code wire.Code) {
	var m *wire.Revoked
	switch code {
	case wire.OK, wire.BeingBroken:
		s.hub.state.View(func(t *locktable.Table) {
			if b, ok := t.BreakOf(name, token); ok {
				index, _ := t.Index()
				m = pendingBreakEvent(wire.Ref{}, name, token, b, index, t.Clock())
			}
		})
	case wire.Gone:
		s.hub.mu.Lock()
		m = s.hub.brokenLeases.byToken[token]
		s.hub.mu.Unlock()
	default:
	}
	if m != nil && s.principal.CanSee(m.Name) { // tokens are guessable, so check access
		s.Send(m)
	}
}
