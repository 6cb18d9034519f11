package gateway

import (
	"strings"

	lru "github.com/hashicorp/golang-lru/v2"
)

// Limits on the keys that one backend remembers.
const (
	maxRecentKeys     = 10_000
	maxRecentValueLen = 256
)

// recentKeys is the last known state of keys that were in use. It is the source of a transaction's
// guesses, so a missing or outdated entry costs only time. It is safe for concurrent use.
type recentKeys struct{ byName *lru.Cache[string, Key] }

// guess returns the last known state of a key, or the free state.
func (r recentKeys) guess(name string) Key {
	key, _ := r.byName.Peek(name)
	return key
}

func (r recentKeys) store(name string, key Key) {
	if !key.Held || len(key.Value) > maxRecentValueLen {
		r.byName.Remove(name)
		return
	}
	r.byName.Add(strings.Clone(name), key) // name may be a small part of a large request
}
