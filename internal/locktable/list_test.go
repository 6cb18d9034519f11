package locktable_test

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// Paging through the names returns the same result as a single call, and omits released locks.
func TestNamesPagination(t *testing.T) {
	table := locktable.NewTable()
	index := uint64(0)
	apply := func(cmd locktable.Command) locktable.Reply {
		index++
		applied, err := table.Apply(index, 1, locktable.Encode(cmd))
		if err != nil {
			t.Fatal(err)
		}
		return applied.Reply
	}
	ref := session.Ref{ID: session.ID{1}, Index: 1}
	apply(&locktable.Open{ID: ref.ID, TTL: time.Minute})
	request := func() locktable.Request { return locktable.Request{Session: ref, Seq: index, Acked: index - 1} }
	var want []string
	for i := range 3000 {
		name := fmt.Sprintf("%c/%04d", 'a'+rune(i%3), i*7919%3000)
		held := apply(&locktable.Acquire{
			Request: request(),
			Names:   []string{name},
			Mode:    locktable.Exclusive,
			Owner:   index,
		})
		if i%4 == 0 {
			apply(&locktable.Release{Request: request(), Name: name, Token: held.Token})
			continue
		}
		want = append(want, name)
	}
	slices.Sort(want)
	for _, prefix := range []string{"", "a", "b/", "b/1", "c/2999", "d"} {
		matching := slices.DeleteFunc(slices.Clone(want),
			func(name string) bool { return !strings.HasPrefix(name, prefix) })
		var pagedNames []string
		for after := ""; ; after = pagedNames[len(pagedNames)-1] {
			page := table.NamesAfter(prefix, after, 7)
			pagedNames = append(pagedNames, page...)
			if len(page) < 7 {
				break
			}
		}
		if !slices.Equal(pagedNames, matching) || !slices.Equal(table.Names(prefix), matching) {
			t.Errorf("prefix %q: got %d names in pages and %d in one call, want %d",
				prefix, len(pagedNames), len(table.Names(prefix)), len(matching))
		}
	}
}

// Paging through the sessions returns all live sessions, and the allocations per page do not grow
// with the number of sessions.
func TestSessionsPagination(t *testing.T) {
	allocsPerPage := func(n int) float64 {
		fx := newFixture(t)
		var want, got []session.Ref
		for range n {
			want = append(want, fx.open())
		}
		for _, ref := range want[n/4 : n/2] {
			fx.apply(&locktable.Close{Session: ref})
		}
		want = slices.Delete(want, n/4, n/2)
		nextPage := func(after uint64) (refs []session.Ref) {
			for params := range fx.table.LiveSessionsAfter(after) {
				if refs = append(refs, params.Life); len(refs) == 7 {
					break
				}
			}
			return refs
		}
		for refs := nextPage(0); len(refs) > 0; refs = nextPage(refs[len(refs)-1].Index) {
			got = append(got, refs...)
		}
		if !slices.Equal(got, want) {
			t.Fatalf("got %d sessions, want %d in the order of opening", len(got), len(want))
		}
		if refs := nextPage(math.MaxUint64); len(refs) > 0 {
			t.Fatalf("got %d sessions after the maximum index, want 0", len(refs))
		}
		if ref, ok := fx.table.SessionByID(want[0].ID); !ok || ref != want[0] {
			t.Errorf("lookup of session %v by ID returned %v", want[0], ref)
		}
		return testing.AllocsPerRun(10, func() { nextPage(want[n/3].Index) })
	}
	if few, many := allocsPerPage(100), allocsPerPage(1000); many > few {
		t.Errorf("allocations per page grew from %v with 100 sessions to %v with 1,000", few, many)
	}
}

// Holds and waiters without their own metadata report the metadata of their session.
func TestMetadataDefaultsToSession(t *testing.T) {
	fx := newFixture(t)
	id := session.ID{7}
	ref := session.Ref{
		ID:    id,
		Index: fx.apply(&locktable.Open{ID: id, TTL: time.Minute, Metadata: []byte("session")}).Reply.Index,
	}
	acquire := func(wait time.Duration, metadata string) {
		req := fx.request(ref)
		fx.apply(&locktable.Acquire{
			Request:  req,
			Names:    []string{"x"},
			Mode:     locktable.Shared,
			Wait:     wait,
			Owner:    req.Seq,
			Metadata: []byte(metadata),
		})
	}
	acquire(0, "")
	acquire(0, "own")
	fx.acquire(fx.open(), locktable.Exclusive, locktable.Forever, "x")
	acquire(locktable.Forever, "")
	acquire(locktable.Forever, "own")
	v, _ := fx.table.Lock("x", 10)
	var got []string
	for _, h := range v.Holders {
		got = append(got, string(h.Metadata))
	}
	for _, w := range v.Waiters {
		got = append(got, string(w.Metadata))
	}
	if want := []string{"session", "own", "", "session", "own"}; !slices.Equal(got, want) {
		t.Errorf("metadata of holders and waiters: %q, want %q", got, want)
	}
}
