package apitypes

import client "github.com/lockd/lockd/client/go"

// Event is something that has happened to a lock.
type Event struct {
	Time     string `json:"time"`
	Event    string `json:"event"`
	Name     string `json:"name,omitempty"`
	Revision string `json:"revision"`
	Current  bool   `json:"current,omitempty"` // nothing has happened: it is so
	*Person
	Token  uint64 `json:"token,omitempty"`
	Since  string `json:"since,omitempty"` // when the hold or the wait began
	How    string `json:"how,omitempty"`
	Reason string `json:"reason,omitempty"`
	By     string `json:"by,omitempty"`
	Until  string `json:"until,omitempty"`
	Slots  int    `json:"slots,omitempty"`
	More   int    `json:"more,omitempty"`
	Value
}

// EventOf returns an event.
func EventOf(e client.Event) Event {
	shown := Event{
		Time: Exactly(e.At), Event: e.Kind.String(), Name: e.Name, Revision: e.Revision.String(), Current: e.Current,
		Token: e.Token, Reason: e.Reason, By: e.By, Until: Exactly(e.Until), Slots: e.Slots,
		More: e.More, Value: ValueOf(e.Value),
	}
	if e.Name != "" && e.Kind != client.EventSlotsSet {
		person := PersonOf(e.Person, e.Session, e.Mode)
		shown.Person, shown.Since = &person, Exactly(e.Since)
	}
	if e.How != client.HowUnknown {
		shown.How = e.How.String()
	}
	return shown
}
