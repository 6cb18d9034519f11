package inspectcmd

import (
	"context"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// A retainedFinder identifies the events of finished jobs in their minimum hold time. Such an event
// is indistinguishable from that of a lease, so the finder queries the history.
type retainedFinder struct {
	client *client.Client
	start  time.Time     // start of the watch
	spent  time.Duration // total duration of the queries
}

// find returns the record of the hold that e lists or ends, if that hold was retained. To keep up
// with many leases, it spends at most one second plus a hundredth of the watch's time on queries.
func (f *retainedFinder) find(ctx context.Context, e client.Event) *client.HoldRecord {
	isListed := e.Kind == client.EventGranted && e.Current
	isKey := e.Origin.Program == apitypes.RedisProgram || e.Origin.Program == apitypes.KubernetesProgram
	mayBeRetained := (isListed || e.Kind == client.EventEnded) && e.Session == client.SessionID{} && !isKey
	if !mayBeRetained || f.spent > time.Second+time.Since(f.start)/100 {
		return nil
	}
	now := time.Now()
	at := e.At
	if isListed {
		at = now
	}
	h := lookUpHistory(ctx, f.client,
		client.HistoryQuery{Name: e.Name, Since: at.Add(-time.Second), Until: at.Add(time.Second)})
	f.spent += time.Since(now)
	for i := range h.Holds {
		if r := &h.Holds[i]; r.Token == e.Token && r.Retained {
			return r
		}
	}
	return nil
}
