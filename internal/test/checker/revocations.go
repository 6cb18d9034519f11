package checker

import (
	"fmt"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// revocations checks that no keepalive was confirmed, as of a revocation or later, to a client that
// had not received the revocation.
func (w *witness) revocations() {
	for _, r := range w.revoked {
		received, ok := w.t.revoked[r.Token]
		for i := range w.t.renewals[r.Session] {
			k := &w.t.renewals[r.Session][i]
			if k.at != 0 && k.verdict == wire.Renewed && k.index >= r.Index && (!ok || k.at < received) {
				text := fmt.Sprintf("a keepalive was confirmed before the revocation of token %d at entry %d was sent",
					r.Token, r.Index)
				w.r.add("revocations", text, beat{r.Session, k})
				break
			}
		}
	}
}

// noteRevocation records the revocation of a session hold. Below cluster version 5, a restarted
// node may fail to send it.
func (w *witness) noteRevocation(index uint64, e *locktable.Effect) {
	if e.Session != (wire.Life{}) && w.model.Version() >= locktable.VersionMinHold {
		w.revoked = append(w.revoked, locktable.Revocation{Session: e.Session, Token: e.Token, Index: index})
	}
}
