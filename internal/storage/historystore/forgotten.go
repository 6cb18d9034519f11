package historystore

import (
	"context"
	"slices"

	"github.com/lockd/lockd/internal/locktable"
)

// findSuperseded returns the tokens of the forgotten holds that match the query of c, and whose
// real end the store has too. A restore brings back the holds of its backup, even those that ended
// after the backup. The record of the real end counts whether or not it matches the query.
func (s *Store) findSuperseded(
	ctx context.Context,
	c *collector,
	segments [numTiers][]segment,
	queued [numTiers][]frame,
) map[uint64]bool {
	// forEachHold visits the holds of a tier, except in the segments that need not be read.
	forEachHold := func(t tier, needs func(*segmentIndex) bool, visit func(*rawRecord)) {
		visitHolds(queued[t], visit)
		for _, seg := range segments[t] {
			if ctx.Err() == nil && (seg.index == nil || needs(seg.index)) {
				frames, _ := s.readMatching(seg, &Query{Name: c.query.Name})
				visitHolds(frames, visit)
			}
		}
	}
	var tokens []uint64
	forEachHold(notable, func(x *segmentIndex) bool { return x.hasForgotten && c.needs(x) }, func(r *rawRecord) {
		if r.endReason == locktable.Forgotten && c.matches(r) {
			tokens = append(tokens, r.token())
		}
	})
	if len(tokens) == 0 {
		return nil
	}
	slices.Sort(tokens)
	mayHaveToken := func(x *segmentIndex) bool {
		i, _ := slices.BinarySearch(tokens, uint64(x.tokens.from))
		return i < len(tokens) && tokens[i] <= uint64(x.tokens.to)
	}
	superseded := make(map[uint64]bool)
	for t := range numTiers {
		forEachHold(t, mayHaveToken, func(r *rawRecord) {
			if _, found := slices.BinarySearch(tokens, r.token()); found && r.endReason != locktable.Forgotten {
				superseded[r.token()] = true
			}
		})
	}
	return superseded
}

func visitHolds(frames []frame, visit func(*rawRecord)) {
	var r rawRecord
	for _, f := range frames {
		for d := (decoder{data: f.payload}); d.next(&r); {
			if r.kind == Hold {
				visit(&r)
			}
		}
	}
}
