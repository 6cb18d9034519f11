package clientcore

import (
	"slices"
	"testing"
	"time"
)

// revocationFixture is an open session whose requests are numbered in the order of the calls.
type revocationFixture struct {
	*Core
	t *testing.T
}

func newRevocationFixture(t *testing.T) revocationFixture {
	t.Helper()
	core, err := New(Config{TTL: 10 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	core.Connected(0, 0)
	core.Receive(0, 0, OpenResponse{Code: Done, Index: 1})
	return revocationFixture{core, t}
}

// request sends an acquire and returns its sequence number.
func (f revocationFixture) request(kind OpKind) uint64 {
	f.t.Helper()
	if _, err := f.Do(0, Op{Kind: kind}); err != nil {
		f.t.Fatal(err)
	}
	return f.calls.lastSeq
}

func (f revocationFixture) respond(seq uint64, code Code, token uint64) {
	f.Receive(0, 0, Response{Ref: f.ref, Seq: seq, Code: code, Token: token})
}

func (f revocationFixture) revoke(token uint64, pending bool) {
	f.Receive(0, 0, Revoked{Ref: f.ref, Token: token, Pending: pending, Grace: time.Second})
}

// revokedGrants counts the grants that were reported as broken or ended.
func (f revocationFixture) revokedGrants() (n int) {
	for _, e := range f.Output() {
		switch e.(type) {
		case Breaking, Ended:
			n++
		}
	}
	return n
}

func TestRevocationsThatOvertakeGrantsAreKept(t *testing.T) {
	const waits = 300
	for _, pending := range []bool{false, true} {
		f := newRevocationFixture(t)
		for range waits {
			f.respond(f.request(OpAcquire), Queued, 0)
		}
		for token := range uint64(2 * waits) { // more than the calls, which triggers pruning
			f.revoke(token+1, pending)
		}
		for seq := range uint64(waits) {
			f.respond(seq+1, Granted, seq+1)
		}
		if n := f.revokedGrants(); n != waits {
			t.Errorf("pending=%v: got %d revoked grants, want %d", pending, n, waits)
		}
	}
}

func TestRevocationReachesReentryAfterRelease(t *testing.T) {
	f := newRevocationFixture(t)
	f.respond(f.request(OpTry), Granted, 1)
	f.revoke(1, true)
	reentry := f.request(OpTry)
	if _, err := f.Release(0, 1); err != nil {
		t.Fatal(err)
	}
	f.respond(f.calls.lastSeq, Done, 0)
	for token := range uint64(4 * minPruneThreshold) {
		f.revoke(token+2, false)
	}
	f.Output()
	f.respond(reentry, Granted, 1)
	if f.revokedGrants() != 1 {
		t.Error("the re-entered hold was not reported as broken")
	}
}

func TestRevocationsArePruned(t *testing.T) {
	f := newRevocationFixture(t)
	for token := range uint64(10 * minPruneThreshold) { // no request is outstanding
		f.revoke(token+1, false)
	}
	f.respond(f.request(OpAcquire), Queued, 0) // a long wait does not retain the revocations of other holds
	for token := range uint64(10 * minPruneThreshold) {
		f.respond(f.request(OpTry), Granted, token+1000)
		f.revoke(token+1000, false)
	}
	if n := len(f.calls.revocations); n > minPruneThreshold {
		t.Errorf("%d revocations are retained, want at most %d", n, minPruneThreshold)
	}
}

func TestTooManyUnmatchedRevocationsEndTheSession(t *testing.T) {
	f := newRevocationFixture(t)
	f.respond(f.request(OpAcquire), Queued, 0)
	ref := f.ref
	for token := uint64(1); token <= 2*maxUnmatched && f.ref == ref; token++ {
		f.revoke(token, false)
	}
	lost := slices.ContainsFunc(f.Output(), func(e Effect) bool {
		l, ok := e.(Lost)
		return ok && l.Cause == LossRevocations
	})
	if !lost || len(f.calls.revocations) != 0 {
		t.Errorf("got lost = %v with %d revocations retained, want true with 0", lost, len(f.calls.revocations))
	}
}

// TestCompletedCallsAreNotRetained checks that a busy session keeps only a few completed calls in
// its retry list, and still retries the call that has no outcome.
func TestCompletedCallsAreNotRetained(t *testing.T) {
	f := newRevocationFixture(t)
	unanswered := f.request(OpOther)
	for range 100 {
		f.respond(f.request(OpOther), Done, 0)
	}
	if n := len(f.calls.inFlight); n > 5 {
		t.Errorf("the retry list has %d calls, want at most 5", n)
	}
	f.respond(unanswered, Retry, 0)
	f.Output()
	f.Wake(maxRetryInterval)
	var retried []uint64
	for _, e := range f.Output() {
		if send, ok := e.(*SendRequest); ok {
			retried = append(retried, send.Request.Seq)
		}
	}
	if !slices.Equal(retried, []uint64{unanswered}) {
		t.Errorf("retried requests %v, want only %d", retried, unanswered)
	}
}

// TestEventsDoNotVisitUnrelatedHolds counts allocations, which a sorted copy of the holds needs.
func TestEventsDoNotVisitUnrelatedHolds(t *testing.T) {
	allocations := func(holds uint64) float64 {
		f := newRevocationFixture(t)
		for token := range holds {
			f.respond(f.request(OpTry), Granted, token+1)
		}
		token := holds
		return testing.AllocsPerRun(1, func() {
			for range 4 * minPruneThreshold {
				token++
				f.respond(f.request(OpTry), Granted, token)
				f.revoke(token, false)
				f.Disconnected(0, 0)
				f.Connected(0, 0)
				f.Output()
			}
		})
	}
	if few, many := allocations(0), allocations(2000); many > few*1.1 {
		t.Errorf("got %v allocations with 2000 other holds, and %v with none", many, few)
	}
}

func TestBreaksEndInTheOrderOfTheirDeadlines(t *testing.T) {
	f := newRevocationFixture(t)
	graces := []time.Duration{300, 100, 400, 200}
	for i, grace := range graces {
		f.respond(f.request(OpTry), Granted, uint64(i+1))
		f.Receive(0, 0, Revoked{Ref: f.ref, Token: uint64(i + 1), Pending: true, Grace: grace})
	}
	f.Receive(0, 0, Revoked{Ref: f.ref, Token: 3, Pending: true, Grace: 50})
	var ended []uint64
	for _, want := range []time.Duration{50, 100, 200, 300} {
		if at, _ := f.Deadline(); at != want {
			t.Fatalf("Deadline() = %v, want %v", at, want)
		}
		f.Wake(want)
	}
	f.Wake(400)
	for _, e := range f.Output() {
		if e, ok := e.(Ended); ok {
			ended = append(ended, e.Token)
		}
	}
	if want := []uint64{3, 2, 4, 1}; !slices.Equal(ended, want) {
		t.Errorf("holds ended in the order %v, want %v", ended, want)
	}
}

func TestRevocationEndsEveryRemainingEntry(t *testing.T) {
	for released := range CallID(3) {
		f := newRevocationFixture(t)
		for range 3 {
			f.respond(f.request(OpTry), Granted, 1)
		}
		if _, err := f.Release(0, released+1); err != nil {
			t.Fatal(err)
		}
		f.revoke(1, false)
		if n := f.revokedGrants(); n != 2 || len(f.calls.byToken) != 0 {
			t.Errorf("after the release of entry %d: %d entries ended and %d holds remain, want 2 and 0",
				released, n, len(f.calls.byToken))
		}
	}
}
