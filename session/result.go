package session

import "slices"

// Result is the stored result of one request. It holds at most MaxResult bytes, whose format is
// defined by the owner of the Table.
type Result struct {
	n     uint8
	bytes [MaxResult]byte
}

// NewResult returns a Result that holds the first MaxResult bytes of b.
func NewResult(b []byte) (r Result) {
	r.n = uint8(copy(r.bytes[:], b))
	return r
}

// Bytes returns the contents of the result.
func (r *Result) Bytes() []byte { return r.bytes[:r.n] }

// RequestStatus classifies a request's sequence number relative to the session's request window.
type RequestStatus uint8

// Values returned by [Session.CheckSeq].
const (
	// Fresh means that the request is new. Execute it and call StoreResult.
	Fresh RequestStatus = iota
	// Duplicate means that the request was already executed. Return the stored result.
	Duplicate
	// Stale means that the request is a delayed duplicate whose response the client has already
	// acknowledged.
	Stale
	// OutOfWindow means that the sequence number is more than MaxWindow above the highest
	// acknowledged one.
	OutOfWindow
)

// window stores the results of the requests with sequence numbers above acked.
//
// Every sequence number is in exactly one of three states: at or below acked, in results, or not
// yet seen. A request therefore takes effect only once, no matter how often or how late it arrives.
type window struct {
	acked   uint64
	results []storedResult // sorted by seq, all in (acked, acked+MaxWindow]
}

type storedResult struct {
	seq    uint64
	result Result
}

// Acknowledge discards the results with sequence numbers up to and including acked, and reports
// whether the window advanced. A value below the current one comes from an older message and is
// ignored.
func (s *Session[H]) Acknowledge(acked uint64) bool {
	w := &s.window
	if acked <= w.acked {
		return false
	}
	w.acked = acked
	n, found := w.find(acked)
	if found {
		n++
	}
	w.results = slices.Delete(w.results, 0, n)
	return true
}

// CheckSeq classifies the request with the given sequence number. For a Duplicate, it also returns
// the stored result.
func (s *Session[H]) CheckSeq(seq uint64) (Result, RequestStatus) {
	w := &s.window
	if seq <= w.acked {
		return Result{}, Stale
	}
	if seq-w.acked > MaxWindow {
		return Result{}, OutOfWindow
	}
	if i, found := w.find(seq); found {
		return w.results[i].result, Duplicate
	}
	return Result{}, Fresh
}

// StoreResult stores the result of a request that CheckSeq reported as Fresh.
func (s *Session[H]) StoreResult(seq uint64, r Result) {
	w := &s.window
	i, _ := w.find(seq)
	w.results = slices.Insert(w.results, i, storedResult{seq: seq, result: r})
}

// Replace overwrites the stored result of a request. It does nothing if no result is stored.
func (s *Session[H]) Replace(seq uint64, r Result) {
	if i, found := s.window.find(seq); found {
		s.window.results[i].result = r
	}
}

func (w *window) find(seq uint64) (int, bool) {
	if n := len(w.results); n == 0 || w.results[n-1].seq < seq {
		return n, false
	}
	return slices.BinarySearchFunc(w.results, seq, func(stored storedResult, seq uint64) int {
		switch {
		case stored.seq < seq:
			return -1
		case stored.seq > seq:
			return 1
		}
		return 0
	})
}
