package session

import "time"

// timerHeap is a binary min-heap ordered by (at, opening index). The index makes the order
// deterministic.
type timerHeap []timer

type timer struct {
	at      time.Duration
	session *sessionState
}

func (a timer) before(b timer) bool {
	return a.at < b.at || (a.at == b.at && a.session.params.Life.Index < b.session.params.Life.Index)
}

// first returns the time of the earliest timer. It returns false if the heap is empty.
func (h timerHeap) first() (time.Duration, bool) {
	if len(h) == 0 {
		return 0, false
	}
	return h[0].at, true
}

func (h *timerHeap) push(t timer) {
	s := append(*h, t)
	i := len(s) - 1
	for i > 0 && t.before(s[(i-1)/2]) {
		s[i] = s[(i-1)/2]
		i = (i - 1) / 2
	}
	s[i] = t
	*h = s
}

func (h *timerHeap) pop() timer {
	s := *h
	first, last := s[0], s[len(s)-1]
	s[len(s)-1] = timer{}
	s = s[:len(s)-1]
	*h = s
	i := 0
	for {
		child := 2*i + 1
		if child >= len(s) {
			break
		}
		if child+1 < len(s) && s[child+1].before(s[child]) {
			child++
		}
		if !s[child].before(last) {
			break
		}
		s[i] = s[child]
		i = child
	}
	if len(s) > 0 {
		s[i] = last
	}
	return first
}

// compact returns a new heap without the timers that were superseded or whose sessions have ended.
func (h timerHeap) compact() timerHeap {
	var compacted timerHeap
	for _, t := range h {
		if !t.session.ended && t.at == t.session.timerAt {
			compacted.push(t)
		}
	}
	return compacted
}
