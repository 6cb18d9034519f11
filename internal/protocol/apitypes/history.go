package apitypes

import client "github.com/lockd/lockd/client/go"

// Top lists the most contended locks of a recent time window.
type Top struct {
	Window int64        `json:"window_ms"`
	Locks  []Contention `json:"locks"`
}

// Contention holds the wait statistics of one lock, and identifies its first holder.
type Contention struct {
	Name        string `json:"name"`
	TotalWait   int64  `json:"waited_ms"`
	LongestWait int64  `json:"longest_ms"`
	GrantCount  int    `json:"granted"`
	WaiterCount int    `json:"waiting"`
	HolderCount int    `json:"held"`
	Identity    string `json:"identity"`
	Host        string `json:"host"`
	PID         int    `json:"pid"`
	HeldFor     int64  `json:"held_ms"`
}

// NewTop converts a contention report to its JSON type.
func NewTop(t client.Top) Top {
	out := Top{Window: Milliseconds(t.Window), Locks: []Contention{}}
	for _, l := range t.Locks {
		out.Locks = append(out.Locks, Contention{
			l.Name,
			Milliseconds(l.Waited),
			Milliseconds(l.Longest),
			l.Granted,
			l.Waiting,
			l.Held,
			l.Holder.Identity,
			l.Holder.Host,
			l.Holder.PID,
			Milliseconds(l.HeldFor),
		})
	}
	return out
}

// History lists the recent holds of a lock.
type History struct {
	Name string `json:"name"`
	// Since is the start of the period for which the history is complete. The history includes
	// every hold that ended after this time.
	Since            string     `json:"since"`
	UnreachableNodes []string   `json:"silent"`
	Holds            []PastHold `json:"holds"`
}

// PastHold is an entry in a [History].
type PastHold struct {
	ClientInfo
	Token     uint64 `json:"token"`
	StartedAt string `json:"began"`
	EndedAt   string `json:"ended,omitempty"` // empty if the hold is active
	EndReason string `json:"how,omitempty"`
}

// NewHistory converts a lock's history to its JSON type.
func NewHistory(h client.History) History {
	out := History{
		Name:             h.Name,
		Since:            FormatTime(h.Since),
		UnreachableNodes: append([]string{}, h.Silent...),
		Holds:            []PastHold{},
	}
	for _, p := range h.Holds {
		hold := PastHold{
			ClientInfo: NewClientInfo(p.Person, p.Session, p.Mode),
			Token:      p.Token,
			StartedAt:  FormatTime(p.Began),
		}
		if p.How != client.EndUnknown {
			hold.EndedAt, hold.EndReason = FormatTime(p.Ended), p.How.String()
		}
		out.Holds = append(out.Holds, hold)
	}
	return out
}
