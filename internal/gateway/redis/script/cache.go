package script

import (
	"container/list"
	"sync"
)

// A cache holds compiled scripts by digest, and evicts the least recently used ones.
type cache struct {
	mu    sync.Mutex
	bySHA map[string]cacheEntry
	order list.List // of digests; the front is the most recently used
	bytes int
}

type cacheEntry struct {
	script   *Script
	position *list.Element
}

func newCache() *cache { return &cache{bySHA: map[string]cacheEntry{}} }

func (c *cache) get(sha string) *Script {
	c.mu.Lock()
	defer c.mu.Unlock()
	entry, ok := c.bySHA[sha]
	if ok {
		c.order.MoveToFront(entry.position)
	}
	return entry.script
}

func (c *cache) add(s *Script) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if _, ok := c.bySHA[s.sha]; ok {
		return
	}
	c.bySHA[s.sha] = cacheEntry{s, c.order.PushFront(s.sha)}
	c.bytes += s.size
	for len(c.bySHA) > maxCacheScripts || c.bytes > maxCacheBytes {
		oldest, _ := c.order.Remove(c.order.Back()).(string)
		c.bytes -= c.bySHA[oldest].script.size
		delete(c.bySHA, oldest)
	}
}

func (c *cache) flush() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.bySHA)
	c.order.Init()
	c.bytes = 0
}
