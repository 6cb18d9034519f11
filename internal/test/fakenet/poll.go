package fakenet

import "time"

// Poll reports whether a Read would not block, and whether a close or a reset has arrived.
func (c *conn) Poll() (readable, closed bool) {
	p := c.in
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.reader.closed || p.reader.err != nil {
		return true, true
	}
	for _, s := range p.inFlight {
		if p.state.cut || time.Until(s.arrival) > 0 {
			break
		}
		readable, closed = true, len(s.data) == 0
	}
	return readable, closed
}
