package client

import (
	"errors"
	"net"
	"runtime"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/platform/socket"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// maxQueuedBytes is the maximum backlog for a socket that is not writable. A connection that
	// exceeds it is closed. The limit does not apply while the socket is idle, because the client
	// queues all of its pending requests at once after a reconnect. Rejecting those requests would
	// prevent the session from ever recovering.
	maxQueuedBytes = 4 << 20

	// maxSpareBytes is the capacity of the largest buffer that is kept for reuse.
	maxSpareBytes = 64 << 10

	// writeTimeout is the timeout for one blocking write.
	writeTimeout = 10 * time.Second
)

var errQueueFull = errors.New("send queue is full: the node is not reading")

// A directWriter writes as many bytes as possible without blocking, which may be none.
type directWriter interface {
	TryWrite(b []byte) (n int, err error)
}

// newDirectWriter returns a directWriter for conn, or nil if conn does not support non-blocking
// writes.
func newDirectWriter(conn net.Conn) directWriter {
	if w := socket.NewWriter(conn); w != nil {
		return w
	}
	w, _ := conn.(directWriter)
	return w
}

// A sendQueue buffers outgoing frames so that senders never block on the network. Keepalives are
// sent before other frames.
type sendQueue struct {
	wake         chan struct{} // wakes the writer goroutine; buffer of one
	directWriter directWriter  // if nil, only the writer goroutine writes

	mu             sync.Mutex // guards the fields below
	urgent, normal []byte
	partial        []byte // remainder of a partial write; sent first
	spare          []byte // buffer for reuse
	writing        bool   // a write is in progress, and its goroutine will also send new frames
	err            error  // first write error
}

func newSendQueue() *sendQueue { return &sendQueue{wake: make(chan struct{}, 1)} }

// put encodes m and queues it for the next flush. It returns a *wire.FormatError if m exceeds a
// protocol limit, and errQueueFull if the backlog is too large.
func (q *sendQueue) put(m wire.Message) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if (q.writing || len(q.partial) > 0) && len(q.urgent)+len(q.normal)+len(q.partial) > maxQueuedBytes {
		return errQueueFull
	}
	queue := &q.normal
	if m.Type() == wire.TypeKeepAlive {
		queue = &q.urgent
	}
	if *queue == nil {
		*queue, q.spare = q.spare, nil
	}
	b, err := wire.Append(*queue, m)
	if err != nil {
		return err
	}
	*queue = b
	return nil
}

// flush writes as many queued frames as possible without blocking, and leaves the rest to the
// writer goroutine. If batch is true, it leaves all frames to the writer goroutine, which coalesces
// them with the frames of concurrent callers.
func (q *sendQueue) flush(batch bool) {
	const maxWrites = 3 // limits the time spent on other callers' frames
	for range maxWrites {
		if q.directWriter == nil || batch {
			break
		}
		b := q.beginWrite()
		if b == nil {
			return
		}
		n, err := q.directWriter.TryWrite(b)
		q.endWrite(b, n, err)
		if n < len(b) {
			break
		}
	}
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// beginWrite returns the next buffer to write, or nil if there is none or a write is already in
// progress. After a non-nil result, the caller must call endWrite.
func (q *sendQueue) beginWrite() (b []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.writing || q.err != nil {
		return nil
	}
	for _, queue := range []*[]byte{&q.partial, &q.urgent, &q.normal} {
		if len(*queue) > 0 {
			b = *queue
			*queue = nil
			q.writing = true
			break
		}
	}
	return b
}

// endWrite records that n bytes of b were written.
func (q *sendQueue) endWrite(b []byte, n int, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.writing, q.err = false, err
	switch {
	case n < len(b):
		q.partial = b[n:]
	case cap(b) > maxSpareBytes:
	case q.normal == nil: // the other buffer stays available for the frames that arrive during a write
		q.normal = b[:0]
	default:
		q.spare = b[:0]
	}
}

// writeLoop is the writer goroutine. It sends queued frames until done is closed or a write fails,
// including a write by flush.
func (q *sendQueue) writeLoop(conn net.Conn, done <-chan struct{}) error {
	for {
		select {
		case <-done:
			return net.ErrClosed
		case <-q.wake:
		}
		// The scheduler runs a woken goroutine before the other runnable ones. Yielding lets them
		// add their frames to this write.
		runtime.Gosched()
		for b := q.beginWrite(); b != nil; b = q.beginWrite() {
			q.endWrite(b, len(b), q.send(conn, b))
		}
		if err := q.writeErr(); err != nil {
			return err
		}
	}
}

// send writes all of b. It sets a write deadline only for the part that may block.
func (q *sendQueue) send(conn net.Conn, b []byte) error {
	if q.directWriter != nil {
		n, err := q.directWriter.TryWrite(b)
		b = b[n:]
		if err != nil || len(b) == 0 {
			return err
		}
	}
	if err := conn.SetWriteDeadline(time.Now().Add(writeTimeout)); err != nil {
		return err
	}
	if _, err := conn.Write(b); err != nil {
		return err
	}
	return conn.SetWriteDeadline(time.Time{})
}

func (q *sendQueue) writeErr() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.err
}
