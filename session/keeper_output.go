package session

import "time"

// Output returns the actions for the current iteration. Call it last, after passing all received
// input to the Keeper, including the events that occurred between iterations. The applied argument
// is the leader's applied index, and work is the pending work of its state.
func (k *Keeper) Output(now time.Duration, applied uint64, work Work) Output {
	out := Output{Unfit: k.stalls.unfit, Wake: now + MaxLoopInterval}
	k.stalls.unfit = false
	if !k.started {
		return out
	}
	// Expiry uses only counted, the time that has certainly elapsed.
	counted, at := k.clock.counted, k.clock.at(now)
	k.findOverdue(counted)
	out.Answers = k.collectResponses(applied)
	out.Expire = k.collectExpired(counted)
	out.Deserted = k.findAbandoned(counted)
	out.Round = k.startRound(counted)
	out.Tick = k.tick(at, work)
	next, hasTimer := k.timers.first()
	if hasTimer {
		out.Wake = min(out.Wake, k.clock.toMonotonic(next))
	}
	if next := work.Next - k.clock.offset; work.Pending && next > at {
		out.Wake = min(out.Wake, k.clock.toMonotonic(next))
	}
	// Counted time may be paused. Keep the loop from spinning until it resumes.
	out.Wake = max(out.Wake, now+time.Millisecond)
	if hasTimer && next <= counted || k.hasBacklog(applied) {
		out.Wake = now
	}
	return out
}

// findOverdue moves the sessions whose deadline has passed to k.overdue. Extending a deadline does
// not update its timer, so a timer that fires early is rescheduled.
func (k *Keeper) findOverdue(at time.Duration) {
	for range maxPerIteration {
		first, ok := k.timers.first()
		if !ok || first > at {
			return
		}
		t := k.timers.pop()
		s := t.session
		if s.ended || t.at != s.timer {
			continue
		}
		if s.due() > at {
			k.schedule(s)
			continue
		}
		s.timer, s.round = never, 0
		k.overdue = append(k.overdue, s)
	}
}

// findAbandoned returns the sessions that were disconnected at least abandonTimeout ago and have
// sent no keepalive since.
func (k *Keeper) findAbandoned(at time.Duration) []Ref {
	k.abandoned = k.abandoned[:0]
	n := 0
	for n < len(k.disconnects) && n < maxPerIteration && k.disconnects[n].at+abandonTimeout+leeway <= at {
		d := k.disconnects[n]
		n++
		if d.s.disconnectedAt == d.at && !d.s.ended {
			d.s.disconnectedAt = never
			k.abandoned = append(k.abandoned, d.s.params.Life)
		}
	}
	k.disconnects = dropFirst(k.disconnects, n)
	return k.abandoned
}

func (k *Keeper) schedule(s *sessionState) {
	s.timer = s.due()
	k.timers.push(timer{at: s.timer, session: s})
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
	for n < len(k.pending) && len(k.responses) < maxPerIteration && k.acknowledged(k.pending[n].round) {
		k.respond(k.pending[n], applied)
		n++
	}
	k.pending = dropFirst(k.pending, n)
	return k.responses
}

// respond adds the response to a keepalive whose round has been acknowledged.
//
// A session can be reported as unknown only after this node has applied the round's read index.
// Until then, the entry that opens the session may still be waiting to be applied. The session may
// also have been alive at the read index and ended since, so an Unknown response carries the
// applied index instead.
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

// acknowledged reports whether round has been started and acknowledged.
func (k *Keeper) acknowledged(round uint64) bool { return round != 0 && round <= k.rounds.done }

// collectExpired returns the overdue sessions whose round was acknowledged before any keepalive
// extended their deadline. It also returns the sessions whose Expire proposal is due for a retry.
func (k *Keeper) collectExpired(at time.Duration) []Ref {
	k.expire = k.expire[:0]
	n := 0
	for ; n < len(k.overdue) && n < maxPerIteration; n++ {
		s := k.overdue[n]
		if s.ended {
			continue
		}
		if s.due() > at {
			k.schedule(s)
			continue
		}
		if !k.acknowledged(s.round) {
			break
		}
		s.expiring = true
		k.proposeExpire(s, at)
	}
	k.overdue = dropFirst(k.overdue, n)
	for range maxPerIteration {
		if len(k.expiring) == 0 || !k.expiring[0].ended && at-k.expiring[0].proposedAt < proposalRetry {
			break
		}
		s := k.expiring[0]
		k.expiring = dropFirst(k.expiring, 1)
		if !s.ended {
			k.proposeExpire(s, at)
		}
	}
	return k.expire
}

func (k *Keeper) proposeExpire(s *sessionState, at time.Duration) {
	s.proposedAt = at
	k.expiring = append(k.expiring, s)
	k.expire = append(k.expire, s.params.Life)
}

// startRound starts one quorum round for all keepalives and overdue sessions that need one, and
// returns its number. It returns 0 if no round is needed, or if one has been in flight for less
// than roundRetry.
func (k *Keeper) startRound(at time.Duration) uint64 {
	r := &k.rounds
	if r.done < r.started && at-r.startedAt < roundRetry {
		return 0
	}
	needed := r.done < r.started && k.awaitsRound()
	next := r.started + 1
	for i := len(k.pending) - 1; i >= 0 && k.pending[i].round == 0; i-- {
		k.pending[i].round, needed = next, true
	}
	for i := len(k.overdue) - 1; i >= 0 && k.overdue[i].round == 0; i-- {
		k.overdue[i].round, needed = next, true
	}
	if !needed {
		return 0
	}
	r.started, r.startedAt = next, at
	return next
}

// awaitsRound reports whether a keepalive or an overdue session is still waiting for a round.
func (k *Keeper) awaitsRound() bool {
	return len(k.overdue) > 0 || len(k.pending) > 0 && k.pending[len(k.pending)-1].round > k.rounds.done
}

// hasBacklog reports whether this iteration left work undone because of maxPerIteration.
func (k *Keeper) hasBacklog(applied uint64) bool {
	return len(k.pending) > 0 && k.acknowledged(k.pending[0].round) ||
		len(k.overdue) > 0 && k.acknowledged(k.overdue[0].round) ||
		len(k.deferred) > 0 && applied >= k.rounds.readIndex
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

// tick reports whether to propose a Tick command. A tick is needed when a deadline is due. It is
// also needed once a second while any deadline is pending, so that a leader change loses little
// cluster time. Only one tick is in flight at a time.
func (k *Keeper) tick(at time.Duration, work Work) bool {
	stamp := at + k.clock.offset
	needed := work.Left || work.Pending && (work.Next <= stamp || stamp-work.Clock >= tickInterval)
	inFlight := work.Clock < k.tickStamp && at-k.tickAt < proposalRetry
	if !needed || inFlight {
		return false
	}
	k.tickAt, k.tickStamp = at, stamp
	return true
}
