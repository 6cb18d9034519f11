package gateway

import (
	"strings"
	"sync"
)

// Limits on the keys that one backend remembers.
const (
	maxRecentKeys     = 10_000
	maxRecentValueLen = 256
)

// recentKeys is the last known state of keys that were in use. It is the source of a transaction's
// guesses, so a missing or outdated entry costs only time. It is safe for concurrent use.
type recentKeys struct {
	mu     sync.Mutex // guards byName
	byName map[string]Key
}

// guess returns the last known state of a key, or the free state.
func (r *recentKeys) guess(name string) Key {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.byName[name]
}

func (r *recentKeys) store(name string, key Key) {
	r.mu.Lock()
	defer r.mu.Unlock()
	delete(r.byName, name)
	if !key.Held || len(key.Value) > maxRecentValueLen {
		return
	}
	if r.byName == nil {
		r.byName = make(map[string]Key)
	}
	if len(r.byName) >= maxRecentKeys {
		for arbitrary := range r.byName {
			delete(r.byName, arbitrary)
			break
		}
	}
	r.byName[strings.Clone(name)] = key // name may be a small part of a large request
}
