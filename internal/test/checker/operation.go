package checker

import (
	"fmt"
	"strings"
	"time"
)

// Kind is the type of an operation.
type Kind string

// Operation kinds.
const (
	Acquire  Kind = "acquire"   // acquire locks, slots, a lease or a leadership
	Release  Kind = "release"   // release the hold with Token
	Renew    Kind = "renew"     // renew a lease
	HandOver Kind = "hand-on"   // replace lease token Previous with the new Token
	SetValue Kind = "set-value" // publish a value as the leader of an election
	Query    Kind = "query"     // read the current holder
	Held     Kind = "held"      // at time Call, Token is valid until ValidUntil
	Lost     Kind = "lost"      // the process detected the loss of Token
	Write    Kind = "write"     // increment resource Keys[0], fenced by Token
	Shard    Kind = "shard"     // run the function of the shard Keys[0], which was granted with Token
)

// Mode is the mode in which a lock is held.
type Mode string

// Lock modes.
const (
	Exclusive Mode = "exclusive"
	Shared    Mode = "shared"
	Slot      Mode = "slot"
)

// Outcome is the result of an operation.
type Outcome string

// Operation outcomes.
const (
	Unknown  Outcome = ""        // may have taken effect, or may still do so
	OK       Outcome = "ok"      // took effect
	Rejected Outcome = "refused" // had no effect and never will
)

// Operation is one action of a process, together with its result. The Kind determines which fields
// are used.
type Operation struct {
	Process string `json:"-"`
	ID      uint64 `json:"-"` // unique within the process, starting at 1

	Kind  Kind     `json:"kind,omitempty"`
	Keys  []string `json:"keys,omitempty"`  // lock names, or the resource name
	Mode  Mode     `json:"mode,omitempty"`  // for Acquire
	Limit int      `json:"limit,omitempty"` // number of slots, for mode Slot
	Lease bool     `json:"lease,omitempty"` // the hold is not tied to a session
	Try   bool     `json:"try,omitempty"`   // the Acquire does not wait
	// Reentrant is set for an Acquire that may reenter an existing hold and return its token.
	Reentrant bool `json:"reentrant,omitempty"`
	// Pool and PoolCount describe the grant of a Shard.
	Pool      string `json:"pool,omitempty"`
	PoolCount int    `json:"pool_count,omitempty"`

	Call   int64 `json:"-"` // start time
	Return int64 `json:"-"` // end time; 0 if the operation did not finish

	Outcome Outcome `json:"outcome,omitempty"`
	// Reason explains a rejected or unknown outcome.
	Reason string `json:"reason,omitempty"`
	// Token is the hold's token. For a Query it is the newest holder's token, or 0 if there is no
	// holder.
	Token uint64 `json:"token,omitempty"`
	// Index is the log index, if the response included it.
	Index uint64 `json:"index,omitempty"`

	// ValidUntil is the hold's validity deadline at the end of the operation. A hold is considered
	// valid from the end of its Acquire to the latest recorded ValidUntil. It stops being valid
	// earlier if its Release starts or a Lost record is written.
	ValidUntil int64 `json:"until,omitempty"`

	// Previous is the value that a Write read and then incremented. For a HandOver it is the old
	// token.
	Previous uint64 `json:"before,omitempty"`
	// WriteSeq is the 1-based position of an accepted Write among all writes that the resource
	// accepted.
	WriteSeq uint64 `json:"order,omitempty"`
}

// End returns the time at which the operation ended, or the maximum int64 if it did not finish or
// its outcome is unknown.
func (o *Operation) End() int64 {
	if o.Return == 0 || o.Outcome == Unknown {
		return forever
	}
	return o.Return
}

const forever int64 = 1<<63 - 1

// String returns a one-line description of the operation.
func (o *Operation) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s#%d %s %s", o.Process, o.ID, o.Kind, strings.Join(o.Keys, ","))
	if o.Mode != "" && o.Mode != Exclusive {
		fmt.Fprintf(&b, " %s", o.Mode)
	}
	if o.Token > 0 {
		fmt.Fprintf(&b, " token %d", o.Token)
	}
	if o.Kind == Write {
		fmt.Fprintf(&b, " %d→%d (write %d)", o.Previous, o.Previous+1, o.WriteSeq)
	}
	fmt.Fprintf(&b, " [%s, %s]", formatTime(o.Call), formatTime(o.End()))
	if o.Index > 0 {
		fmt.Fprintf(&b, " at %d", o.Index)
	}
	if o.ValidUntil > 0 {
		fmt.Fprintf(&b, " valid until %s", formatTime(o.ValidUntil))
	}
	if o.Outcome == Unknown {
		b.WriteString(" unknown")
	} else {
		fmt.Fprintf(&b, " %s", o.Outcome)
	}
	if o.Reason != "" {
		fmt.Fprintf(&b, " (%s)", o.Reason)
	}
	return b.String()
}

func formatTime(at int64) string {
	if at == forever {
		return "…"
	}
	return fmt.Sprintf("%.6fs", time.Duration(at).Seconds())
}
