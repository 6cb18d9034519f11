package client

import (
	"errors"
	"net"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/platform/socket"
	"github.com/lockd/lockd/internal/protocol/wire"
)

const (
	// outboxMax is how many bytes may wait for a socket that is not ready. A node that takes no more is given up. What is said at once to
	// one that has just been reached, all that it has not answered, may be more: else it could never be reached again.
	sendQueueMax = 4 << 20

	// outboxKept is how large a buffer is kept for the next frames.
	outboxKept = 64 << 10

	// writePatience is how long a socket may take no byte.
	writePatience = 10 * time.Second
)

var errFull = errors.New("the node does not read: too much is waiting to be sent to it")

// directWriter is a connection that can take what it has room for without waiting, be it nothing.
type directWriter interface {
	TryWrite(b []byte) (n int, err error)
}

// directOf returns how to write to a connection without waiting, nil if there is no way to.
func directOf(conn net.Conn) directWriter {
	if w := socket.NewWriter(conn); w != nil {
		return w
	}
	w, _ := conn.(directWriter)
	return w
}

// sendQueue holds the frames that a connection is to send, so that who sends never waits for the network. KeepAlives go first.
type sendQueue struct {
	wake  chan struct{} // for the writer; one slot
	quick directWriter  // nil: only the writer writes

	mu             sync.Mutex // guards all below
	urgent, normal []byte
	rest           []byte // of what was taken; goes before all others
	spare          []byte // room for the next frames
	writing        bool   // somebody writes, and will take what is put meanwhile
	err            error  // nothing can be written any more
}

func newSendQueue() *sendQueue { return &sendQueue{wake: make(chan struct{}, 1)} }

// put takes a message, for flush to send. A *wire.FormatError says that it breaks a limit, errFull that too much is waiting.
func (q *sendQueue) put(m wire.Message) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if (q.writing || len(q.rest) > 0) && len(q.urgent)+len(q.normal)+len(q.rest) > sendQueueMax {
		return errFull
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

// flush sends what was put, as far as that needs no waiting; the rest is the writer's. In a crowd all of it is: he gathers what the
// others are about to put.
func (q *sendQueue) flush(crowd bool) {
	const turns = 3 // then others keep this one from its own affairs
	for range turns {
		if q.quick == nil || crowd {
			break
		}
		b := q.take()
		if b == nil {
			return
		}
		n, err := q.quick.TryWrite(b)
		if q.wrote(b, n, err); n < len(b) {
			break
		}
	}
	select {
	case q.wake <- struct{}{}:
	default:
	}
}

// take returns what is to be written next, nil if that is nothing or somebody else's affair. wrote has to follow.
func (q *sendQueue) take() (b []byte) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.writing || q.err != nil {
		return nil
	}
	for _, queue := range []*[]byte{&q.rest, &q.urgent, &q.normal} {
		if len(*queue) > 0 {
			b, *queue, q.writing = *queue, nil, true
			break
		}
	}
	return b
}

// wrote tells what became of what was taken: n bytes of it are sent.
func (q *sendQueue) wrote(b []byte, n int, err error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.writing, q.err = false, err
	if n < len(b) {
		q.rest = b[n:]
	} else if cap(b) <= outboxKept {
		q.spare = b[:0]
	}
}

// write sends what is left to it, until an error, also one of flush, or until done is closed.
func (q *sendQueue) write(conn net.Conn, done <-chan struct{}) error {
	for {
		select {
		case <-done:
			return net.ErrClosed
		case <-q.wake:
		}
		for b := q.take(); b != nil; b = q.take() {
			q.wrote(b, len(b), q.send(conn, b))
		}
		if err := q.failed(); err != nil {
			return err
		}
	}
}

// send waits until all is written, and leaves the connection without a deadline.
func (q *sendQueue) send(conn net.Conn, b []byte) error {
	if err := conn.SetWriteDeadline(time.Now().Add(writePatience)); err != nil {
		return err
	}
	if _, err := conn.Write(b); err != nil {
		return err
	}
	return conn.SetWriteDeadline(time.Time{})
}

func (q *sendQueue) failed() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.err
}
