package apitypes

import (
	"fmt"

	client "github.com/lockd/lockd/client/go"
)

// Why is why a lock is not granted.
type Why struct {
	Name      string   `json:"name"`
	Obstacle  string   `json:"obstacle"`
	Text      string   `json:"text"`
	Left      int64    `json:"left_ms"` // until it ends at the latest; 0: not known
	Elsewhere []string `json:"elsewhere"`
	Ahead     int      `json:"ahead"`       // in the queue
	Expected  int64    `json:"expected_ms"` // 0: nobody can tell
	Holds     int      `json:"holds"`       // how many there were lately
	Lock      Lock     `json:"lock"`
}

// WhyOf returns why a lock is not granted.
func WhyOf(name string, w client.Why) Why {
	return Why{
		Name: name, Obstacle: w.Obstacle.String(), Text: Reason(w), Left: Milliseconds(w.Left), Elsewhere: append([]string{}, w.Elsewhere...),
		Ahead: w.Ahead, Expected: Milliseconds(w.Expected), Holds: w.Holds, Lock: LockOf(w.Lock),
	}
}

// Reason says in a sentence why a request is not granted.
func Reason(w client.Why) string {
	queue := ""
	if w.Lock.Waiting > 0 {
		queue = fmt.Sprintf("; %d in the queue", w.Lock.Waiting)
	}
	if len(w.Lock.Waiters) > 0 && w.Obstacle != client.ObstacleQueue {
		queue += ", first " + w.Lock.Waiters[0].Identity
	}
	return Obstacle(w, queue)
}

// Obstacle says in a sentence what keeps a request from being granted, and about the queue what it is given.
func Obstacle(w client.Why, queue string) string {
	name := fmt.Sprintf("%q", w.Lock.Name)
	switch w.Obstacle {
	case client.ObstacleNone:
		return name + " is free: a request would be granted now"
	case client.ObstacleRestore:
		return "the cluster was restored, and grants nothing for another " + About(w.Left)
	case client.ObstacleKind:
		return fmt.Sprintf("%s is in use as %s: all who use it must ask for the same", name, kindOf(w.Lock.Slots))
	case client.ObstacleHeld:
		text := name + " is held by " + HoldersOf(w.Lock.Holders, w.Lock.Held)
		if w.Lock.Slots > 0 {
			text = fmt.Sprintf("all %d slots of %s are taken, by %s", w.Lock.Slots, name, HoldersOf(w.Lock.Holders, w.Lock.Held))
		}
		if w.Left > 0 {
			text += ", for another " + About(w.Left) + " at most"
		}
		return text + queue
	case client.ObstacleDelay:
		return fmt.Sprintf("the hold before was lost, and %s stays taken for another %s, so that what it had sent can arrive%s", name, About(w.Left), queue)
	case client.ObstacleQueue:
		first := "somebody"
		if len(w.Lock.Waiters) > 0 {
			first = w.Lock.Waiters[0].Identity
		}
		if len(w.Elsewhere) > 0 {
			return fmt.Sprintf("%s is first in the queue for %s, and waits for %s too%s", first, name, Quoted(w.Elsewhere), queue)
		}
		return fmt.Sprintf("%s came before, and waits for %s too%s", first, name, queue)
	case client.ObstacleUnknown:
	}
	return "the node that was asked runs a release that does not say why; see lockd show " + w.Lock.Name
}

func kindOf(slots int) string {
	if slots > 0 {
		return fmt.Sprintf("a lock with %d slots", slots)
	}
	return "a plain lock"
}

// HoldersOf names the first of so many holders, and counts the others.
func HoldersOf(told []client.Holder, held int) string {
	if len(told) == 0 {
		return "others"
	}
	text := fmt.Sprintf("%s for %s", told[0].Identity, About(told[0].Since))
	if more := held - 1; more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	return text
}
