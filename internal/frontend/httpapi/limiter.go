package httpapi

import "sync"

// limiter limits the number of concurrent long-running requests. A single caller may use at most
// half of the limit, so that it cannot starve other callers.
type limiter struct {
	limit int

	mu        sync.Mutex // guards the fields below
	total     int
	perCaller map[*callerClient]int
}

func newLimiter(limit int) *limiter {
	return &limiter{limit: limit, perCaller: make(map[*callerClient]int)}
}

// tryAcquire counts a new request of a caller, and reports whether it is within the limits. If it
// is, call release when the request is complete.
func (l *limiter) tryAcquire(cc *callerClient) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.total == l.limit || l.perCaller[cc] == l.limit/2 {
		return false
	}
	l.total++
	l.perCaller[cc]++
	return true
}

func (l *limiter) release(cc *callerClient) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total--
	l.perCaller[cc]--
	if l.perCaller[cc] == 0 {
		delete(l.perCaller, cc)
	}
}
