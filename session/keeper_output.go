package session

import "time"

// Output returns the actions for the current iteration. Call it last, after passing all received
// input to the Keeper, including the events that occurred between iterations. The applied argument
// is the leader's applied index, and work is the pending work of its state.
func (k *Keeper) Output(now time.Duration, applied uint64, work Work) Output {
	out := Output{Unfit: k.stalls.tooSlow, Wake: now + MaxLoopInterval}
	k.stalls.tooSlow = false
	if !k.started {
		return out
	}
	// Expiry uses elapsed, the counted time that has certainly passed. countedNow also includes
	// time since the last Step, which may still be discarded.
	elapsed, countedNow := k.clock.countedTime, k.clock.countedAt(now)
	k.findOverdue(elapsed)
	out.Answers = k.collectResponses(applied)
	out.Expire = k.collectExpired(elapsed)
	out.Deserted = k.findAbandoned(elapsed)
	out.Round = k.startRound(elapsed)
	out.Tick = k.shouldTick(countedNow, work)
	next, hasTimer := k.timers.first()
	if hasTimer {
		out.Wake = min(out.Wake, k.clock.toMonotonic(next))
	}
	if next := work.Next - k.clock.offset; work.Pending && next > countedNow {
		out.Wake = min(out.Wake, k.clock.toMonotonic(next))
	}
	// Counted time can stand still, so the same wake-up time may stay due. Sleep for at least 1 ms
	// to keep the loop from spinning.
	out.Wake = max(out.Wake, now+time.Millisecond)
	if (hasTimer && next <= elapsed) || k.hasBacklog(applied) {
		out.Wake = now
	}
	return out
}

// findOverdue moves the sessions whose deadline has passed to k.overdue. Extending a deadline does
// not update its timer, so a timer that fires early is rescheduled.
func (k *Keeper) findOverdue(countedNow time.Duration) {
	for range maxPerIteration {
		first, ok := k.timers.first()
		if !ok || first > countedNow {
			return
		}
		t := k.timers.pop()
		s := t.session
		if s.ended || t.at != s.timerAt {
			continue
		}
		if s.expiresAt() > countedNow {
			k.schedule(s)
			continue
		}
		s.timerAt, s.round = infiniteTime, 0
		k.overdue = append(k.overdue, s)
	}
}

// findAbandoned returns the sessions that were disconnected at least abandonTimeout ago and have
// sent no keepalive since.
func (k *Keeper) findAbandoned(countedNow time.Duration) []Ref {
	k.abandonedRefs = k.abandonedRefs[:0]
	n := 0
	for n < len(k.disconnects) && n < maxPerIteration && k.disconnects[n].at+abandonTimeout+jumpMargin <= countedNow {
		d := k.disconnects[n]
		n++
		if d.session.disconnectedAt == d.at && !d.session.abandoned && !d.session.ended {
			d.session.abandoned = true
			k.abandonedRefs = append(k.abandonedRefs, d.session.params.Life)
		}
	}
	k.disconnects = dropFirst(k.disconnects, n)
	return k.abandonedRefs
}

func (k *Keeper) schedule(s *sessionState) {
	s.timerAt = s.expiresAt()
	k.timers.push(timer{at: s.timerAt, session: s})
}

// collectResponses returns the responses to the keepalives whose round has been acknowledged.
func (k *Keeper) collectResponses(applied uint64) []Response {
	k.responses = k.responses[:0]
	if applied >= k.rounds.readIndex {
		n := min(len(k.deferred), maxPerIteration)
		for _, p := range k.deferred[:n] {
			k.respond(p, applied)
		}
		k.deferred = dropFirst(k.deferred, n)
	}
	n := 0
	for n < len(k.pending) && len(k.responses) < maxPerIteration && k.isAcknowledged(k.pending[n].round) {
		k.respond(k.pending[n], applied)
		n++
	}
	k.pending = dropFirst(k.pending, n)
	return k.responses
}

// respond adds the response to a keepalive whose round has been acknowledged.
//
// A session can be reported as unknown only after this node has applied the round's read index.
// Until then, the entry that opens the session may still be waiting to be applied.
//
// An Unknown response carries the applied index instead of the read index, because the entry that
// ended the session may lie between those two indexes.
func (k *Keeper) respond(p pendingKeepAlive, applied uint64) {
	resp := Response{KeepAlive: p.KeepAlive, Verdict: Renewed, ReadIndex: k.rounds.readIndex}
	switch s := k.sessions[p.Life]; {
	case s == nil && applied < k.rounds.readIndex:
		k.deferred = append(k.deferred, p)
		return
	case s == nil:
		resp.Verdict, resp.ReadIndex = Unknown, applied
	case s.expiring:
		resp.Verdict = NotRenewed
	}
	k.responses = append(k.responses, resp)
}

// isAcknowledged reports whether round has been started and acknowledged.
func (k *Keeper) isAcknowledged(round uint64) bool { return round != 0 && round <= k.rounds.lastAcked }

// collectExpired returns the overdue sessions whose round was acknowledged before any keepalive
// extended their deadline. It also returns the sessions whose Expire proposal is due for a retry.
func (k *Keeper) collectExpired(countedNow time.Duration) []Ref {
	k.expiredRefs = k.expiredRefs[:0]
	n := 0
	for ; n < len(k.overdue) && n < maxPerIteration; n++ {
		s := k.overdue[n]
		if s.ended {
			continue
		}
		if s.expiresAt() > countedNow {
			k.schedule(s)
			continue
		}
		if !k.isAcknowledged(s.round) {
			break
		}
		s.expiring = true
		k.proposeExpire(s, countedNow)
	}
	k.overdue = dropFirst(k.overdue, n)
	for range maxPerIteration {
		if len(k.expiring) == 0 {
			break
		}
		s := k.expiring[0]
		if !s.ended && countedNow-s.proposedAt < proposalRetryInterval {
			break
		}
		k.expiring = dropFirst(k.expiring, 1)
		if !s.ended {
			k.proposeExpire(s, countedNow)
		}
	}
	return k.expiredRefs
}

func (k *Keeper) proposeExpire(s *sessionState, countedNow time.Duration) {
	s.proposedAt = countedNow
	k.expiring = append(k.expiring, s)
	k.expiredRefs = append(k.expiredRefs, s.params.Life)
}

// startRound starts one quorum round for all keepalives and overdue sessions that need one, and
// returns its number. It returns 0 if no round is needed, or if one has been in flight for less
// than roundRetryInterval.
func (k *Keeper) startRound(countedNow time.Duration) uint64 {
	r := &k.rounds
	if r.lastAcked < r.lastStarted && countedNow-r.startedAt < roundRetryInterval {
		return 0
	}
	needed := r.lastAcked < r.lastStarted && k.awaitsRound()
	next := r.lastStarted + 1
	for i := len(k.pending) - 1; i >= 0 && k.pending[i].round == 0; i-- {
		k.pending[i].round, needed = next, true
	}
	for i := len(k.overdue) - 1; i >= 0 && k.overdue[i].round == 0; i-- {
		k.overdue[i].round, needed = next, true
	}
	if !needed {
		return 0
	}
	r.lastStarted, r.startedAt = next, countedNow
	return next
}

// awaitsRound reports whether a keepalive or an overdue session is still waiting for a round.
func (k *Keeper) awaitsRound() bool {
	return len(k.overdue) > 0 || (len(k.pending) > 0 && k.pending[len(k.pending)-1].round > k.rounds.lastAcked)
}

// hasBacklog reports whether this iteration left work undone because of maxPerIteration.
func (k *Keeper) hasBacklog(applied uint64) bool {
	return (len(k.pending) > 0 && k.isAcknowledged(k.pending[0].round)) ||
		(len(k.overdue) > 0 && k.isAcknowledged(k.overdue[0].round)) ||
		(len(k.deferred) > 0 && applied >= k.rounds.readIndex)
}

// dropFirst removes the first n elements of list. It zeroes them so that they can be garbage
// collected.
func dropFirst[T any](list []T, n int) []T {
	clear(list[:n])
	if n == len(list) {
		return list[:0]
	}
	return list[n:]
}

// shouldTick reports whether to propose a Tick command, and records the proposal if so. A tick is
// needed when a deadline is due. It is also needed once a second while any deadline is pending, so
// that a leader change loses little cluster time. Only one tick is in flight at a time.
func (k *Keeper) shouldTick(countedNow time.Duration, work Work) bool {
	stamp := countedNow + k.clock.offset
	needed := work.Left || (work.Pending && (work.Next <= stamp || stamp-work.Clock >= tickInterval))
	inFlight := work.Clock < k.tickStamp && countedNow-k.tickAt < proposalRetryInterval
	if !needed || inFlight {
		return false
	}
	k.tickAt, k.tickStamp = countedNow, stamp
	return true
}
