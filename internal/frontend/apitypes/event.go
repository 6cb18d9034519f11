package apitypes

import client "github.com/lockd/lockd/client/go"

// Event describes a change to a lock, as reported by a watch.
type Event struct {
	Time     string `json:"time"`
	Event    string `json:"event"`
	Name     string `json:"name,omitempty"`
	Revision string `json:"revision"`
	// Current is true if the event describes existing state rather than a change.
	Current bool `json:"current,omitempty"`
	*ClientInfo
	Token         uint64 `json:"token,omitempty"`
	Since         string `json:"since,omitempty"` // start of the hold or wait
	EndReason     string `json:"how,omitempty"`
	Reason        string `json:"reason,omitempty"`
	Operator      string `json:"by,omitempty"`
	BreakDeadline string `json:"until,omitempty"`
	Slots         int    `json:"slots,omitempty"`
	OmittedCount  int    `json:"more,omitempty"` // holders and waiters omitted from a resync
	Value
	Origin
	OperatorAccount string `json:"by_account,omitempty"` // authenticated identity of the operator
}

// NewEvent converts a watch event to its JSON type.
func NewEvent(e client.Event) Event {
	out := Event{
		Time:          FormatTimeMillis(e.At),
		Event:         e.Kind.String(),
		Name:          e.Name,
		Revision:      e.Revision.String(),
		Current:       e.Current,
		Token:         e.Token,
		Reason:        e.Reason,
		Operator:      e.By,
		BreakDeadline: FormatTimeMillis(e.Until),
		Slots:         e.Slots,
		OmittedCount:  e.More,
		Value:         NewValue(e.Value),

		Origin:          Origin(e.Origin),
		OperatorAccount: e.ByAccount,
	}
	if e.Name != "" && e.Kind != client.EventSlotsSet {
		info := NewClientInfo(e.Person, e.Session, e.Mode)
		out.ClientInfo, out.Since = &info, FormatTimeMillis(e.Since)
	}
	if e.How != client.EndUnknown {
		out.EndReason = e.How.String()
	}
	return out
}
