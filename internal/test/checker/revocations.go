package checker

import (
	"fmt"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// checkRevocations checks that a client is notified in time when a break revokes its hold. The
// client must receive the revocation before any keepalive response whose log index is at least the
// index of the revocation.
func (rp *replayer) checkRevocations() {
	for _, r := range rp.revocations {
		received, ok := rp.traffic.revokedAt[r.Token]
		for i := range rp.traffic.renewals[r.Session] {
			ka := &rp.traffic.renewals[r.Session][i]
			if ka.received != 0 && ka.status == wire.Renewed && ka.index >= r.Index && (!ok || ka.received < received) {
				text := fmt.Sprintf(
					"keepalive was confirmed before the client received the revocation of token %d at entry %d",
					r.Token, r.Index)
				rp.report.add("revocations", text, sessionRenewal{r.Session, ka})
				break
			}
		}
	}
}

// recordRevocation records the revocation of a session hold.
func (rp *replayer) recordRevocation(index uint64, e *locktable.Effect) {
	if e.Session != (wire.Ref{}) {
		rp.revocations = append(rp.revocations, locktable.Revocation{Session: e.Session, Token: e.Token, Index: index})
	}
}
