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
