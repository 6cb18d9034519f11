package gateway

import (
	"time"

	client "github.com/lockd/lockd/client/go"
)

// minReplyTime is the time that a transaction must leave for sending its reply.
const minReplyTime = 50 * time.Millisecond

// ReportTTL is like [Txn.TTL] for a time that the caller or its script receives. Unless the
// transaction changes the key, the key lasts that long from the reply, less MaxShortfall.
func (tx *Txn) ReportTTL(name string) (time.Duration, error) {
	ttl, err := tx.TTL(name)
	tx.relyOn(name, ttl)
	return ttl, err
}

// Report declares that the caller receives the value of a key that the transaction has read. The
// reply is then sent at most MaxShortfall after the key expires.
func (tx *Txn) Report(name string) { tx.relyOn(name, 0) }

// relyOn records that the caller may rely on the named key for d after the reply. It returns the
// key's entry, or nil if that does not apply.
func (tx *Txn) relyOn(name string, d time.Duration) *entry {
	e := tx.find(name)
	if e == nil || !e.key.Held || e.key.Foreign || e.isChanged() {
		return nil
	}
	e.isReliedOn, e.reliedFor = true, max(e.reliedFor, d)
	return e
}

// revivesRestored reports whether the transaction renews or confirms a restored key.
func (e *entry) revivesRestored() bool { return e.key.Restored && e.update.Action != client.KeyCheck }

func (e *entry) isOnlyReliedOn() bool { return e.isReliedOn && !e.isChanged() }

// limitReply lowers a deadline to the time after which an unchanged key may end sooner than the
// reply implies. The zero time means no deadline.
func (tx *Txn) limitReply(deadline time.Time) time.Time {
	for _, e := range tx.entries {
		if !e.isOnlyReliedOn() || e.ttl == Forever {
			continue
		}
		if limit := tx.start.Add(e.ttl - e.reliedFor + MaxShortfall); deadline.IsZero() || limit.Before(deadline) {
			deadline = limit
		}
	}
	return deadline
}

// isOutdated reports whether it is too late to reply with the result of tx.
func (tx *Txn) isOutdated() bool {
	deadline := tx.limitReply(time.Time{})
	return !deadline.IsZero() && time.Until(deadline) < minReplyTime
}
