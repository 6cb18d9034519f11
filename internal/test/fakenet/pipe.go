package fakenet

import (
	"io"
	"net"
	"sync"
	"syscall"
	"time"
)

// bufferSize is the maximum number of unread bytes in one direction of a connection.
const bufferSize = 64 << 10

// pipe is one direction of a connection.
type pipe struct {
	link  link
	route route

	mu       sync.Mutex // guards the fields below
	state    linkState
	inFlight []segment // unread segments, oldest first
	size     int       // total bytes in inFlight
	writer   pipeEnd
	reader   pipeEnd
	changed  chan struct{} // closed by notify; nil until a goroutine has to wait
}

// segment is the data of one write. A segment without data marks the end of the stream.
type segment struct {
	data    []byte
	arrival time.Time
}

// pipeEnd is the state of one end of a pipe.
type pipeEnd struct {
	closed       bool  // closed locally
	err          error // set once a reset has reached this end
	resetPending bool  // a reset is in flight; a cut link holds it back
}

func newPipe(l link, r route, s linkState) *pipe {
	return &pipe{link: l, route: r, state: s}
}

// watch returns a channel that is closed when the pipe next changes. p.mu must be held.
func (p *pipe) watch() <-chan struct{} {
	if p.changed == nil {
		p.changed = make(chan struct{})
	}
	return p.changed
}

// notify wakes all goroutines that are waiting on the pipe. p.mu must be held.
func (p *pipe) notify() {
	if p.changed != nil {
		close(p.changed)
		p.changed = nil
	}
}

func (p *pipe) setState(s linkState) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state = s
	p.deliverResets()
	p.notify()
}

// deliverResets delivers pending resets to both ends, unless the link is cut. p.mu must be held.
func (p *pipe) deliverResets() {
	if p.state.cut {
		return
	}
	for _, e := range []*pipeEnd{&p.writer, &p.reader} {
		if e.resetPending && e.err == nil {
			e.err = syscall.ECONNRESET
		}
	}
}

// reset resets the pipe. The end on the given host fails immediately, even if the link is cut.
func (p *pipe) reset(host string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.writer.resetPending, p.reader.resetPending = true, true
	if p.link.from == host {
		p.writer.err = syscall.ECONNRESET
	}
	if p.link.to == host {
		p.reader.err = syscall.ECONNRESET
	}
	p.deliverResets()
	p.notify()
}

// write appends as much of b as fits in the buffer. If b does not fit, the returned channel is
// closed when the pipe next changes.
func (p *pipe) write(b []byte) (n int, changed <-chan struct{}, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.writer.closed:
		return 0, nil, net.ErrClosed
	case p.writer.err != nil:
		return 0, nil, p.writer.err
	}
	n = min(len(b), bufferSize-p.size)
	if n > 0 {
		p.inFlight = append(p.inFlight,
			segment{data: append([]byte(nil), b[:n]...), arrival: time.Now().Add(p.state.delay)})
		p.size += n
		p.notify()
	}
	if n == len(b) {
		return n, nil, nil
	}
	return n, p.watch(), nil
}

// read copies the data that has arrived into b. If there is none, wait is the time until the next
// segment arrives, or 0 if no segment can arrive until the pipe changes.
func (p *pipe) read(b []byte) (n int, wait time.Duration, changed <-chan struct{}, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case p.reader.closed:
		return 0, 0, nil, net.ErrClosed
	case p.reader.err != nil:
		return 0, 0, nil, p.reader.err
	case len(b) == 0:
		return 0, 0, nil, nil
	case p.state.cut:
		return 0, 0, p.watch(), nil
	}
	for n < len(b) && len(p.inFlight) > 0 {
		first := &p.inFlight[0]
		wait = time.Until(first.arrival)
		if wait > 0 {
			break
		}
		// Keep the end marker, so that later reads also return io.EOF.
		if len(first.data) == 0 {
			if n == 0 {
				return 0, 0, nil, io.EOF
			}
			break
		}
		m := copy(b[n:], first.data)
		n += m
		first.data = first.data[m:]
		if len(first.data) == 0 {
			p.inFlight = p.inFlight[1:]
		}
	}
	if n == 0 {
		return 0, wait, p.watch(), nil
	}
	p.size -= n
	p.notify()
	return n, wait, nil, nil
}

// closeWrite appends the end-of-stream marker after the data already written.
func (p *pipe) closeWrite() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.writer.closed {
		p.writer.closed = true
		p.inFlight = append(p.inFlight, segment{arrival: time.Now().Add(p.state.delay)})
		p.notify()
	}
}

// closeRead closes the reading end and resets the writing end.
func (p *pipe) closeRead() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reader.closed = true
	p.writer.resetPending = true
	p.deliverResets()
	p.notify()
}

// isClosed reports whether both ends are closed.
func (p *pipe) isClosed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.writer.closed && p.reader.closed
}
