package checker

import (
	"fmt"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// checkExpiry checks that no session expired early. A session must last for its TTL, measured from
// the send time of its last confirmed keepalive, unless its client gives up and closes it as lost.
//
// If o.ExpirySlack is set, checkExpiry also checks that no session expired late. A session must
// expire within its TTL plus one second. That time is measured from its last keepalive or from the
// start of the current leader's term, whichever is later.
func (rp *replayer) checkExpiry(o Options) {
	if o.LeadersSkewed {
		return
	}
	termStart := map[uint64]int64{} // time of the first entry of each term
	for i := range rp.log {
		if _, ok := termStart[rp.log[i].Term]; !ok {
			termStart[rp.log[i].Term] = rp.log[i].At
		}
	}
	for ref, ended := range rp.sessionEnds {
		ttl, hasTTL := rp.traffic.ttls[ref.ID]
		if ended.reason != locktable.Expired || !hasTTL {
			continue
		}
		rp.report.Expiries++
		e := &rp.log[ended.offset]
		var confirmed, lastSent *renewal
		for i := range rp.traffic.renewals[ref] {
			ka := &rp.traffic.renewals[ref][i]
			if ka.received > 0 && ka.status == wire.Renewed && (confirmed == nil || ka.sent > confirmed.sent) {
				confirmed = ka
			}
			lastSent = ka
		}
		_, gaveUp := rp.commands[ended.offset].(*locktable.Close)
		if confirmed != nil && !gaveUp && e.At < confirmed.sent+int64(ttl/100*99) {
			text := fmt.Sprintf("session %v with TTL %v expired only %v after a confirmed keepalive was sent", ref, ttl,
				time.Duration(e.At-confirmed.sent))
			rp.report.add("expiry", text, sessionRenewal{ref, confirmed}, nodeEntry{"log", e})
		}
		if o.ExpirySlack > 0 && lastSent != nil {
			rp.checkLateExpiry(sessionRenewal{ref, lastSent}, e, termStart[e.Term], ttl+time.Second+o.ExpirySlack)
		}
	}
}

func (rp *replayer) checkLateExpiry(last sessionRenewal, e *Entry, termStart int64, limit time.Duration) {
	if elapsed := time.Duration(e.At - max(last.ka.sent, termStart)); elapsed > limit {
		text := fmt.Sprintf("session %v expired %v after its last keepalive or the start of the term, want at most %v",
			last.ref, elapsed, limit)
		rp.report.add("expiry", text, last, nodeEntry{"log", e})
	}
}
