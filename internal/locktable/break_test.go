package locktable_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// TestBrokenOf checks that BrokenOf returns only the session's own broken holds, both for a session
// with few holds and for one with many.
func TestBrokenOf(t *testing.T) {
	fx := newFixture(t)
	smallSession, largeSession := fx.open(), fx.open()
	want := map[session.Ref][]uint64{}
	acquireAndBreak := func(ref session.Ref, n, numBroken int) {
		for i := range n {
			name := fmt.Sprint(ref.Index, "/", i)
			token := fx.acquire(ref, locktable.Exclusive, 0, name).Token
			if i < numBroken {
				fx.expect(fx.apply(&locktable.Break{Name: name, Token: token}).Reply.Code, locktable.OK)
				want[ref] = append(want[ref], token)
			}
		}
	}
	acquireAndBreak(largeSession, 50, 20)
	acquireAndBreak(smallSession, 3, 2)
	for _, ref := range []session.Ref{smallSession, largeSession} {
		var got []uint64
		for b := range fx.table.BrokenOf(ref.ID) {
			got = append(got, b.Token)
		}
		if !slices.Equal(got, want[ref]) {
			t.Errorf("BrokenOf returned tokens %v, want %v", got, want[ref])
		}
	}
}
