package apitypes

import client "github.com/lockd/lockd/client/go"

// Top is what waiting has cost.
type Top struct {
	Window int64        `json:"window_ms"`
	Locks  []Contention `json:"locks"`
}

// Contention is what waiting for one lock has cost.
type Contention struct {
	Name     string `json:"name"`
	Waited   int64  `json:"waited_ms"`
	Longest  int64  `json:"longest_ms"`
	Granted  int    `json:"granted"`
	Waiting  int    `json:"waiting"`
	Held     int    `json:"held"`
	Identity string `json:"identity"`
	Host     string `json:"host"`
	PID      int    `json:"pid"`
	HeldFor  int64  `json:"held_ms"`
}

// TopOf returns what waiting has cost.
func TopOf(t client.Top) Top {
	shown := Top{Window: Milliseconds(t.Window), Locks: []Contention{}}
	for _, l := range t.Locks {
		shown.Locks = append(shown.Locks, Contention{
			l.Name, Milliseconds(l.Waited), Milliseconds(l.Longest), l.Granted, l.Waiting, l.Held, l.Holder.Identity, l.Holder.Host, l.Holder.PID, Milliseconds(l.HeldFor),
		})
	}
	return shown
}

// History is who has held a lock.
type History struct {
	Name   string     `json:"name"`
	Since  string     `json:"since"` // of what has ended since then, all is told
	Silent []string   `json:"silent"`
	Holds  []PastHold `json:"holds"`
}

// PastHold is a hold with its times.
type PastHold struct {
	Person
	Token uint64 `json:"token"`
	Began string `json:"began"`
	Ended string `json:"ended,omitempty"` // not there: it has not ended
	How   string `json:"how,omitempty"`
}

// HistoryOf returns who has held a lock.
func HistoryOf(h client.History) History {
	shown := History{Name: h.Name, Since: Moment(h.Since), Silent: append([]string{}, h.Silent...), Holds: []PastHold{}}
	for _, p := range h.Holds {
		hold := PastHold{Person: PersonOf(p.Person, p.Session, p.Mode), Token: p.Token, Began: Moment(p.Began)}
		if p.How != client.HowUnknown {
			hold.Ended, hold.How = Moment(p.Ended), p.How.String()
		}
		shown.Holds = append(shown.Holds, hold)
	}
	return shown
}
