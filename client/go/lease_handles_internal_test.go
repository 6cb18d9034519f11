package client

import (
	"runtime"
	"testing"
)

func TestCollectedLeaseHandlesAreRemoved(t *testing.T) {
	const rounds, perRound = 20, 100
	var handles leaseHandles
	kept := &Lease{ref: LeaseRef{Token: 1}}
	handles.add(kept)
	for round := range uint64(rounds) {
		for i := range uint64(perRound) {
			handles.add(&Lease{ref: LeaseRef{Token: 1 + (i%2)*(round*perRound+i)}})
		}
		runtime.GC()
	}
	if n := len(handles.byToken) + len(handles.byToken[1]); n > 4*perRound {
		t.Errorf("%d of %d unreferenced handles are tracked, want at most %d", n, rounds*perRound, 4*perRound)
	}
	if got := handles.withToken(1); len(got) != 1 || got[0] != kept {
		t.Errorf("got %d handles with the token, want only the referenced one", len(got))
	}
}
