package redis

import (
	"slices"
	"strings"

	"github.com/hashicorp/golang-lru/v2/simplelru"
)

// maxRememberedHolds is the number of holds that a connection remembers having created.
const maxRememberedHolds = 1024

// A tokenRing holds the last maxRememberedHolds tokens that were added to it.
type tokenRing struct {
	tokens []uint64
	oldest int
}

func (r *tokenRing) add(token uint64) {
	if len(r.tokens) < maxRememberedHolds {
		r.tokens = append(r.tokens, token)
		return
	}
	r.tokens[r.oldest] = token
	r.oldest = (r.oldest + 1) % maxRememberedHolds
}

func (r *tokenRing) contains(token uint64) bool { return slices.Contains(r.tokens, token) }

// A transition is an acquisition or a release.
type transition struct {
	name       string
	isAcquired bool
}

// unreleasedLocks holds the last maxRememberedHolds locks that a connection has acquired and not
// released.
type unreleasedLocks struct{ reacquired *simplelru.LRU[string, bool] }

func newUnreleasedLocks() unreleasedLocks {
	reacquired, _ := simplelru.NewLRU[string, bool](maxRememberedHolds, nil) // the size is valid
	return unreleasedLocks{reacquired}
}

func (u unreleasedLocks) record(t transition) {
	if !t.isAcquired {
		u.reacquired.Remove(t.name)
		return
	}
	name := strings.Clone(t.name) // may be a small part of a large request
	u.reacquired.Add(name, u.reacquired.Contains(name))
}

// wasReacquired reports whether the connection has acquired the lock twice without a release.
func (u unreleasedLocks) wasReacquired(name string) bool {
	reacquired, _ := u.reacquired.Peek(name)
	return reacquired
}
