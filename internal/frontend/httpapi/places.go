package httpapi

import "sync"

// places are for requests that last. Nobody gets more than half of them, so that others can wait and watch too.
type places struct {
	most int

	mu  sync.Mutex // guards the fields below
	all int
	of  map[*gateway]int
}

func newPlaces(most int) *places { return &places{most: most, of: make(map[*gateway]int)} }

// enter takes a place for a caller until leave. It reports false if there is none.
func (p *places) enter(g *gateway) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.all == p.most || p.of[g] == p.most/2 {
		return false
	}
	p.all++
	p.of[g]++
	return true
}

func (p *places) leave(g *gateway) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all--
	if p.of[g]--; p.of[g] == 0 {
		delete(p.of, g)
	}
}
