package apitypes

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// Explanation explains why a request for a lock cannot be granted now.
type Explanation struct {
	Name     string `json:"name"`
	Obstacle string `json:"obstacle"`
	Text     string `json:"text"`
	// ClearsIn is the maximum time until the obstacle clears, or 0 if unknown.
	ClearsIn      int64    `json:"left_ms"`
	OtherLocks    []string `json:"elsewhere"`
	WaitersAhead  int      `json:"ahead"`       // requests ahead in the queue
	EstimatedWait int64    `json:"expected_ms"` // estimated wait; 0 if unknown
	SampleCount   int      `json:"holds"`       // recent holds on which the estimate is based
	Lock          Lock     `json:"lock"`

	TypicalHold        int64 `json:"typical_hold_ms"` // median duration of recent holds; 0 if unknown
	TypicalHoldSamples int   `json:"typical_hold_samples"`
	UnusuallyLong      bool  `json:"unusually_long"` // see [UnusuallyLong]; true if it applies to any holder
}

// UnnamedClient replaces an empty identity in a sentence.
const UnnamedClient = "an unnamed client"

// Thresholds of [UnusuallyLong].
const (
	minTypicalHoldSamples = 3
	unusualHoldFactor     = 3
	minUnusualHold        = time.Second // shorter holds vary too much with scheduling and network delays
)

// UnusuallyLong reports whether an active hold has lasted much longer than the lock's typical hold.
// The leader of an election and the owner of a shard are expected to hold their locks indefinitely.
func UnusuallyLong(e client.Explanation, h client.Holder) bool {
	return h.Ended == client.EndUnknown && h.Retained == client.EndUnknown && !h.Origin.Candidate &&
		e.TypicalHold > 0 && e.TypicalHoldSamples >= minTypicalHoldSamples &&
		h.Since >= max(unusualHoldFactor*e.TypicalHold, minUnusualHold)
}

// AnyUnusuallyLong reports whether [UnusuallyLong] applies to any of the holders.
func AnyUnusuallyLong(e client.Explanation, holders []client.Holder) bool {
	return slices.ContainsFunc(holders, func(h client.Holder) bool { return UnusuallyLong(e, h) })
}

// NewExplanation converts an explanation to its JSON type.
func NewExplanation(name string, e client.Explanation) Explanation {
	return Explanation{
		Name:          name,
		Obstacle:      e.Obstacle.String(),
		Text:          Explain(e),
		ClearsIn:      Milliseconds(e.Left),
		OtherLocks:    append([]string{}, e.Elsewhere...),
		WaitersAhead:  e.Ahead,
		EstimatedWait: Milliseconds(e.Expected),
		SampleCount:   e.Holds,
		Lock:          NewLock(e.Lock),

		TypicalHold:        Milliseconds(e.TypicalHold),
		TypicalHoldSamples: e.TypicalHoldSamples,
		UnusuallyLong:      AnyUnusuallyLong(e, e.Lock.Holders),
	}
}

// Explain returns a sentence that explains why a request cannot be granted, including the length of
// the queue.
func Explain(e client.Explanation) string {
	queueText := ""
	if e.Lock.Waiting > 0 {
		queueText = fmt.Sprintf("; %d in the queue", e.Lock.Waiting)
	}
	if len(e.Lock.Waiters) > 0 && e.Obstacle != client.ObstacleQueue {
		queueText += ", first " + cmp.Or(e.Lock.Waiters[0].Identity, UnnamedClient)
	}
	return ExplainObstacle(e, queueText)
}

// ExplainObstacle is like [Explain], but the caller supplies the description of the queue. That
// description is appended to the sentence, unless the obstacle is unrelated to the queue.
func ExplainObstacle(e client.Explanation, queueText string) string {
	name := fmt.Sprintf("%q", e.Lock.Name)
	if e.Lock.Pool != nil && e.Obstacle != client.ObstacleRestore {
		return name + " is a " + DescribePool(*e.Lock.Pool) + queueText
	}
	switch e.Obstacle {
	case client.ObstacleNone:
		return name + " is free: a request would be granted now"
	case client.ObstacleRestore:
		return "the cluster was restored and will not grant locks for another " + textvalue.ApproxDuration(e.Left) +
			", unless an operator runs lockd cluster end-wait"
	case client.ObstacleKind:
		return fmt.Sprintf("%s is in use as %s, which does not fit the request", name, describeKind(e.Lock.Slots))
	case client.ObstacleHeld:
		text := name + " is held by " + DescribeHolders(e.Lock.Holders, e.Lock.Held)
		if e.Lock.Slots > 0 {
			text = fmt.Sprintf("all %d slots of %s are held by %s", e.Lock.Slots, name,
				DescribeHolders(e.Lock.Holders, e.Lock.Held))
		}
		switch {
		case IsOnlyRetained(e.Lock): // the description of the holder includes the time left
		case e.Left > 0:
			text += ", for at most another " + textvalue.ApproxDuration(e.Left)
		case slices.ContainsFunc(e.Lock.Holders, NeverExpires):
			text += ", with no expiry"
		}
		return text + queueText
	case client.ObstacleDelay:
		if slices.ContainsFunc(e.Lock.Holders, AwaitsRestart) {
			return fmt.Sprintf("%s is a shard that restarts in %s%s", name, textvalue.ApproxDuration(e.Left), queueText)
		}
		return fmt.Sprintf("the previous hold was lost, so %s is in lock-delay for another %s%s", name,
			textvalue.ApproxDuration(e.Left), queueText)
	case client.ObstacleQueue:
		first := "another client"
		if len(e.Lock.Waiters) > 0 {
			first = cmp.Or(e.Lock.Waiters[0].Identity, UnnamedClient)
		}
		if len(e.Elsewhere) > 0 {
			return fmt.Sprintf("%s is first in the queue for %s and is also waiting for %s%s", first, name,
				QuoteList(e.Elsewhere), queueText)
		}
		return fmt.Sprintf("%s is ahead in the queue for %s%s", first, name, queueText)
	case client.ObstacleUnknown:
	}
	return name + " is not available; run lockd show " + e.Lock.Name
}

func describeKind(slots int) string {
	if slots > 0 {
		return fmt.Sprintf("a lock with %d slots", slots)
	}
	return "a plain lock"
}

// IsOnlyRetained reports whether a lock has a single hold, whose holder has stopped.
func IsOnlyRetained(l client.LockInfo) bool {
	return l.Held == 1 && len(l.Holders) == 1 && l.Holders[0].Retained != client.EndUnknown
}

// DescribeHolders names the first holder and counts the rest. The total may exceed len(holders).
func DescribeHolders(holders []client.Holder, total int) string {
	if len(holders) == 0 {
		return "other clients"
	}
	h := holders[0]
	state, and := " for "+textvalue.ApproxDuration(h.Since), " and"
	if h.Retained != client.EndUnknown {
		state, and = ", which has "+DescribeRetained(h.Retained, h.Result, h.Left), ", and"
	}
	text := cmp.Or(h.Identity, UnnamedClient) + state
	if more := total - 1; more > 0 {
		text += fmt.Sprintf("%s %d more", and, more)
	}
	return text
}
