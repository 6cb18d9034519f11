package locktable

import (
	"encoding/binary"
	"time"
)

// EndEmbargo ends the embargo, the period after a restore or recovery during which no locks are
// granted. The leader proposes it at an operator's request. It requires cluster version 5, and it
// is ignored if Term is not the term of its entry. If there is no embargo, it has the effect of a
// [Tick].
type EndEmbargo struct {
	Header
	Term uint64
}

const kindEndEmbargo kind = 23

func (*EndEmbargo) kind() kind           { return kindEndEmbargo }
func (*EndEmbargo) apply(t *Table) Reply { return t.endEmbargo() }

func (c *EndEmbargo) appendTo(b []byte) []byte { return binary.AppendUvarint(b, c.Term) }

func (c *EndEmbargo) read(r *reader) { c.Term = r.Uint64() }

// inEmbargo reports whether the embargo currently prevents all grants.
func (t *Table) inEmbargo() bool { return t.clock < t.issuer.embargoEnd }

// EmbargoLeft returns the cluster time that remains until locks are granted, or zero.
func (t *Table) EmbargoLeft() time.Duration { return max(t.issuer.embargoEnd-t.clock, 0) }

// MayHaveEnded reports whether a valid token belongs to a restored lease whose end the backup may
// lack. Only a renewal, which is possible after the embargo, shows that its holder still has it.
func (t *Table) MayHaveEnded(name string, token uint64) bool {
	h := t.locks.byName[name].holder(token)
	switch x := h.extras(); {
	case !t.issuer.isRestored(h):
		return false
	case t.EmbargoLeft() > 0 || x.isKey:
		return true
	case h.mode != Exclusive && len(x.otherLocks) > 0:
		return false // clients check such a token before they renew it, to learn its floor
	default:
		return x.expiresAt-x.ttl <= t.issuer.incarnationEnd.Clock
	}
}

func (t *Table) endEmbargo() Reply {
	t.issuer.endEmbargo(t.clock)
	return t.tick()
}
