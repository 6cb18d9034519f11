package gateway

import (
	"context"
	"errors"
	"slices"
	"time"

	client "github.com/lockd/lockd/client/go"
)

const (
	// MaxShortfall is the most by which a hold falls short of its TTL, counted from the reply.
	MaxShortfall = 250 * time.Millisecond
	// maxCommitShortfall is the part of MaxShortfall that a commit may use. The rest is for sending
	// the reply.
	maxCommitShortfall = 50 * time.Millisecond
	// minTrim is the smallest unused margin that is worth a commit to remove it.
	minTrim = 100 * time.Millisecond
	// maxWaitMargin is the most that a wait for admission adds to the margin.
	maxWaitMargin = time.Second
)

// initialMargin returns the time to add to the TTLs of a transaction.
func (r *request) initialMargin(ctx context.Context) time.Duration {
	margin := 2 * r.lastLatency()
	if r.waited > 0 {
		// The latency varies during an overload, and each extension would add to the load.
		margin += min(2*r.waited, maxWaitMargin)
	} else if r.caller.Protocol == Kubernetes {
		// If the disks have just become slow, a renewal has no time for a second commit, and its
		// failure can end a leadership. Leases are renewed rarely, so the trim costs little.
		margin = max(margin, defaultTimeout)
	}
	if margin < maxCommitShortfall {
		return 0
	}
	return min(margin, timeLeft(ctx))
}

// unusedMargin returns the time by which the keys of w are certain to outlast a TTL that starts
// now. It is negative if they may fall short.
func (w *write) unusedMargin() time.Duration {
	elapsed := time.Since(w.sent)
	return w.margin - elapsed - elapsed/driftDivisor
}

// hasNewDeadline reports whether the transaction has given the key a TTL.
func (e *entry) hasNewDeadline() bool { return e.update.TTL != 0 && e.update.TTL != Forever }

func (e *entry) promisesAHold() bool { return e.isAcquired() || e.update.TTL > MaxShortfall }

// startsTTL reports whether the client will count a TTL from the reply.
func (tx *Txn) startsTTL() bool {
	return slices.ContainsFunc(tx.entries, (*entry).hasNewDeadline)
}

// adjustments returns a KeyExtend or KeyTrim for each key to which the committed tx gave a TTL.
func (tx *Txn) adjustments(action client.KeyAction) (updates []client.KeyUpdate) {
	for _, e := range tx.entries {
		if !e.hasNewDeadline() {
			continue
		}
		u := newEntry(e.update.Name, e.key).update
		u.Action = action
		if action == client.KeyExtend {
			u.TTL = e.update.TTL
		}
		updates = append(updates, u)
	}
	return updates
}

// coverReply extends the keys of a committed transaction until their TTLs can be counted from now.
func (w *write) coverReply(ctx context.Context, tx *Txn) error {
	for tx.startsTTL() && w.unusedMargin() < -maxCommitShortfall {
		extension, updates := *w, tx.adjustments(client.KeyExtend)
		extension.margin = min(2*time.Since(w.sent), timeLeft(ctx))
		_, err := extension.send(ctx, updates)
		if err == nil {
			*w = extension
		} else if errors.Is(err, errConflict) { // the extension was late, or a key has changed
			err = w.checkStillHeld(ctx, updates)
		}
		switch {
		case errors.Is(err, errExpired) && tx.onlyAcquires():
			return errConflict // no client has relied on the keys, so start again
		case errors.Is(err, errExpired) && !slices.ContainsFunc(tx.entries, (*entry).promisesAHold):
			w.sent, w.margin = time.Now(), 0 // a release with a short delay has nothing to cover
		case err != nil:
			return errTooSlow
		}
	}
	return nil
}

var errExpired = errors.New("the key has expired")

// checkStillHeld returns an error if a key of updates has changed. It also refreshes w.clock.
func (w *write) checkStillHeld(ctx context.Context, updates []client.KeyUpdate) error {
	for _, u := range updates {
		info, clock, err := w.readKey(ctx, u.Name, nil)
		switch {
		case err != nil:
			return err
		case info.Revision == u.Revision:
			w.clock = clock
		case info.Token != u.Token && u.TTL+w.unusedMargin() <= 0:
			return errExpired
		default:
			return errConflict
		}
	}
	return nil
}

// replyDeadline returns the deadline of the reply, or zero if there is none. It does not count on
// an unused margin, which may be trimmed.
func (w *write) replyDeadline(tx *Txn) time.Time {
	if !tx.startsTTL() {
		return time.Time{}
	}
	now := time.Now()
	return now.Add(min(w.unusedMargin(), 0) + MaxShortfall)
}

// trimmer returns a function that removes the unused margin, so that the lock of a crashed holder
// becomes free on time. It returns nil if that would gain little, or delay a slow cluster further.
func (w *write) trimmer(tx *Txn, waited time.Duration) func(context.Context) {
	if !tx.startsTTL() || w.unusedMargin() <= max(minTrim, 3*(waited+time.Since(w.sent))) {
		return nil
	}
	updates := tx.adjustments(client.KeyTrim)
	return func(ctx context.Context) {
		ctx, cancel := context.WithTimeout(ctx, w.margin)
		defer cancel()
		_, _ = w.send(ctx, updates) // after a failure, the keys only last longer
	}
}
