package apitypes

import (
	"fmt"

	client "github.com/lockd/lockd/client/go"
)

// Why explains why a request for a lock cannot be granted now.
type Why struct {
	Name     string `json:"name"`
	Obstacle string `json:"obstacle"`
	Text     string `json:"text"`
	// ClearsIn is the maximum time until the obstacle clears, or 0 if unknown.
	ClearsIn  int64    `json:"left_ms"`
	Elsewhere []string `json:"elsewhere"`
	Ahead     int      `json:"ahead"`       // requests ahead in the queue
	Expected  int64    `json:"expected_ms"` // estimated wait; 0 if unknown
	Holds     int      `json:"holds"`       // recent holds on which the estimate is based
	Lock      Lock     `json:"lock"`
}

// NewWhy converts an explanation to its JSON type.
func NewWhy(name string, w client.Explanation) Why {
	return Why{
		Name:      name,
		Obstacle:  w.Obstacle.String(),
		Text:      Explain(w),
		ClearsIn:  Milliseconds(w.Left),
		Elsewhere: append([]string{}, w.Elsewhere...),
		Ahead:     w.Ahead,
		Expected:  Milliseconds(w.Expected),
		Holds:     w.Holds,
		Lock:      NewLock(w.Lock),
	}
}

// Explain returns a sentence that explains why a request cannot be granted, including the length of
// the queue.
func Explain(w client.Explanation) string {
	queue := ""
	if w.Lock.Waiting > 0 {
		queue = fmt.Sprintf("; %d in the queue", w.Lock.Waiting)
	}
	if len(w.Lock.Waiters) > 0 && w.Obstacle != client.ObstacleQueue {
		queue += ", first " + w.Lock.Waiters[0].Identity
	}
	return ExplainObstacle(w, queue)
}

// ExplainObstacle is like [Explain], but the caller supplies the description of the queue. It is
// appended unless the obstacle is unrelated to the queue.
func ExplainObstacle(w client.Explanation, queue string) string {
	name := fmt.Sprintf("%q", w.Lock.Name)
	switch w.Obstacle {
	case client.ObstacleNone:
		return name + " is free: a request would be granted now"
	case client.ObstacleRestore:
		return "the cluster was restored and will not grant locks for another " + ApproxDuration(w.Left)
	case client.ObstacleKind:
		return fmt.Sprintf("%s is in use as %s; the kind and number of slots must match", name,
			describeKind(w.Lock.Slots))
	case client.ObstacleHeld:
		text := name + " is held by " + DescribeHolders(w.Lock.Holders, w.Lock.Held)
		if w.Lock.Slots > 0 {
			text = fmt.Sprintf("all %d slots of %s are held by %s", w.Lock.Slots, name,
				DescribeHolders(w.Lock.Holders, w.Lock.Held))
		}
		if w.Left > 0 {
			text += ", for at most another " + ApproxDuration(w.Left)
		}
		return text + queue
	case client.ObstacleDelay:
		return fmt.Sprintf("the previous hold was lost, so %s is in lock-delay for another %s%s", name,
			ApproxDuration(w.Left), queue)
	case client.ObstacleQueue:
		first := "another client"
		if len(w.Lock.Waiters) > 0 {
			first = w.Lock.Waiters[0].Identity
		}
		if len(w.Elsewhere) > 0 {
			return fmt.Sprintf("%s is first in the queue for %s and is also waiting for %s%s", first, name,
				QuoteList(w.Elsewhere), queue)
		}
		return fmt.Sprintf("%s is ahead in the queue for %s%s", first, name, queue)
	case client.ObstacleUnknown:
	}
	return "the node's release is too old to report the reason; run lockd show " + w.Lock.Name
}

func describeKind(slots int) string {
	if slots > 0 {
		return fmt.Sprintf("a lock with %d slots", slots)
	}
	return "a plain lock"
}

// DescribeHolders names the first holder and counts the rest. The total may exceed len(holders).
func DescribeHolders(holders []client.Holder, total int) string {
	if len(holders) == 0 {
		return "other clients"
	}
	text := fmt.Sprintf("%s for %s", holders[0].Identity, ApproxDuration(holders[0].Since))
	if more := total - 1; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
