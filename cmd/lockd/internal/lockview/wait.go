package lockview

import (
	"fmt"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// IsSilent reports whether the holder has stopped sending keepalives.
func IsSilent(h client.Holder) bool {
	return h.Liveness.State == client.LivenessDisconnected || h.Liveness.State == client.LivenessUnresponsive
}

// FormatEstimate describes the expected wait and the number of past holds (Holds) on which the
// estimate is based.
func FormatEstimate(w client.Explanation) string {
	if apitypes.IsOnlyRetained(w.Lock) && w.Expected < w.Lock.Holders[0].Left {
		return "at least " + textvalue.ApproxDuration(w.Lock.Holders[0].Left) + ", until the minimum hold ends"
	}
	if w.Expected == 0 {
		return fmt.Sprintf("unknown; the current hold is longer than any of the last %d", w.Holds)
	}
	wait := max(w.Expected, time.Millisecond)
	if wait >= time.Second {
		wait = wait.Round(time.Second)
	}
	return fmt.Sprintf("about %s, based on the last %d holds", textvalue.ApproxDuration(wait), w.Holds)
}
