package clientcore

import (
	"cmp"
	"maps"
	"slices"
)

// addHold records that c holds token. Each entry of a re-entered hold is a separate call.
func (t *callTable) addHold(c *call, token uint64) {
	delete(t.bySeq, c.seq)
	t.setState(c, held)
	c.token, c.earlierEntry = token, t.byToken[token]
	t.byToken[token] = c
}

// removeHold removes a held call from byToken.
func (t *callTable) removeHold(c *call) {
	switch later := t.byToken[c.token]; {
	case later != c:
		for later.earlierEntry != c {
			later = later.earlierEntry
		}
		later.earlierEntry = c.earlierEntry
	case c.earlierEntry != nil:
		t.byToken[c.token] = c.earlierEntry
	default:
		delete(t.byToken, c.token)
	}
}

// entries returns the calls that hold one of the tokens, sorted by sequence number.
func (t *callTable) entries(tokens ...uint64) (calls []*call) {
	for _, token := range tokens {
		for c := t.byToken[token]; c != nil; c = c.earlierEntry {
			calls = append(calls, c)
		}
	}
	slices.SortFunc(calls, func(a, b *call) int { return cmp.Compare(a.seq, b.seq) })
	return calls
}

// holds returns the IDs of the calls that hold a lock.
func (t *callTable) holds() (ids []CallID) {
	for _, c := range t.entries(slices.Sorted(maps.Keys(t.byToken))...) {
		ids = append(ids, c.id)
	}
	return ids
}
