package locktable

import "time"

// entryOutput collects everything that an entry reports in [Applied], apart from its reply. It is
// not part of the replicated state. The next entry reuses its buffers.
type entryOutput struct {
	effects []Effect
	timings []Timing
	events  []Event
	cycle   []DeadlockStep // the cycle if the reply is Deadlock
}

// maxRetainedEffects is the maximum capacity of an effect or event buffer that is reused. Only
// Incarnate, which ends every session, can exceed it.
const maxRetainedEffects = 8 * MaxEntryRecords

// reset discards the output of the previous entry.
func (o *entryOutput) reset() {
	clear(o.effects)
	if cap(o.effects) > maxRetainedEffects {
		o.effects = nil
	}
	clear(o.events)
	if cap(o.events) > maxRetainedEffects {
		o.events = nil
	}
	clear(o.timings)
	o.effects = o.effects[:0]
	o.timings = o.timings[:0]
	o.events = o.events[:0]
	o.cycle = nil
}

// applied returns the output together with the entry's reply.
func (o *entryOutput) applied(reply Reply) Applied {
	return Applied{Reply: reply, Effects: o.effects, Timings: o.timings, Events: o.events, Cycle: o.cycle}
}

func (o *entryOutput) addEffect(e Effect) { o.effects = append(o.effects, e) }

// recordWaitTime reports a waiter's time in the queue in the entry's timings.
func (o *entryOutput) recordWaitTime(name string, duration time.Duration, code Code) {
	o.timings = append(o.timings, Timing{Name: name, Took: max(duration, 0), Code: code})
}

// recordHoldTime reports the duration of a hold that ended at the cluster time endTime.
func (o *entryOutput) recordHoldTime(h *hold, endTime time.Duration, reason EndReason) {
	o.timings = append(o.timings, Timing{Name: h.lock.name, Took: max(endTime-h.since, 0), How: reason})
}

func (o *entryOutput) notifyRevoked(h *hold, reason EndReason) {
	for l := range h.locks {
		o.addEffect(Effect{Kind: Revoked, Session: h.sessionRef(), Name: l.name, Token: h.token, How: reason})
	}
}
