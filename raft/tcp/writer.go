package tcp

import (
	"errors"
	"math"
	"net"
	"os"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/platform/socket"
	"github.com/lockd/lockd/raft"
)

// connWriter writes the messages of a peerSender to one connection. Its buffers are guarded by the
// connection's write lock.
type connWriter struct {
	sender      *peerSender
	conn        *peerConn
	nonblocking *socket.Writer // nil if nonblocking writes are unavailable, as with TLS
	batch       []raft.Message
	out         batchWriter
}

func newConnWriter(ps *peerSender, pc *peerConn) *connWriter {
	return &connWriter{sender: ps, conn: pc, nonblocking: socket.NewWriter(pc.Conn)}
}

// run writes the messages that tryWrite leaves in the queues. It returns nil when done is closed.
func (w *connWriter) run(done <-chan struct{}) error {
	for {
		drained, err := w.write()
		if err != nil {
			return err
		}
		if drained {
			select {
			case <-w.sender.wake:
			case <-done:
				return nil
			}
		}
	}
}

// write writes one batch and reports whether the queues are drained.
func (w *connWriter) write() (drained bool, err error) {
	w.conn.writeLock <- struct{}{}
	defer func() { <-w.conn.writeLock }()
	_ = w.conn.SetWriteDeadline(time.Now().Add(w.sender.t.opts.Limits.Write))
	if err := w.conn.writePending(); err != nil {
		return false, err
	}
	drained = w.encode(math.MaxInt)
	return drained, w.out.flush(w.conn)
}

// tryWrite writes a small batch without blocking. It returns false if data may remain, in which
// case the caller must wake the run goroutine.
func (w *connWriter) tryWrite() bool {
	if w.nonblocking == nil {
		return false
	}
	select {
	case w.conn.writeLock <- struct{}{}:
		defer func() { <-w.conn.writeLock }()
	default:
		return false
	}
	if w.conn.pending != nil {
		return false
	}
	defer w.out.reset()
	// With this limit, the batch cannot contain a large entry, so all of it is copied into
	// w.out.buf.
	drained := w.encode(largeEntryBytes)
	if len(w.out.buf) == 0 {
		return drained
	}
	n, err := w.nonblocking.TryWrite(w.out.buf)
	// An expired deadline is harmless, because run sets a new one.
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		w.conn.setCause(err)
	}
	if n < len(w.out.buf) {
		w.conn.pending = slices.Clone(w.out.buf[n:])
		return false
	}
	return drained
}

// encode encodes the next batch into w.out. See peerSender.nextBatch for limit and the result.
func (w *connWriter) encode(limit int) (drained bool) {
	w.batch, drained = w.sender.nextBatch(w.batch[:0], limit)
	for i := range w.batch {
		if err := w.out.add(&w.batch[i]); err != nil {
			w.sender.log.Error("dropped message that cannot be encoded", "error", err.Error())
		}
	}
	clear(w.batch)
	return drained
}

// batchWriter encodes messages into a buffer and writes them with one system call. Large entries
// are not copied into the buffer, but written in place with writev.
type batchWriter struct {
	buf       []byte
	vecEnd    int         // buf[:vecEnd] is already in vec
	vec       net.Buffers // slices of buf, interleaved with large entries
	unwritten net.Buffers // copy of vec for WriteTo to consume
}

// maxRetainedBytes is the largest buffer that is reused between batches.
const maxRetainedBytes = 1 << 20

func (w *batchWriter) add(m *raft.Message) error {
	if n := messageBytes(m); n > maxFrameBytes {
		return errors.New("raft/tcp: message is too large for a frame")
	}
	a, ok := m.Body.(raft.Append)
	if !ok {
		b, err := appendMessage(w.buf, m)
		w.buf = b
		return err
	}
	w.buf = appendAppendHeader(w.buf, m.Term, &a)
	for _, e := range a.Entries {
		if e.Size() < largeEntryBytes {
			w.buf = append(w.buf, e.Bytes()...)
			continue
		}
		w.vec = append(w.vec, w.buf[w.vecEnd:len(w.buf):len(w.buf)], e.Bytes())
		w.vecEnd = len(w.buf)
	}
	return nil
}

func (w *batchWriter) flush(pc *peerConn) error {
	if len(w.buf) == 0 {
		return nil
	}
	defer w.reset()
	if len(w.vec) == 0 {
		_, err := pc.Conn.Write(w.buf)
		return err
	}
	w.vec = append(w.vec, w.buf[w.vecEnd:])
	w.unwritten = w.vec
	_, err := w.unwritten.WriteTo(pc.Conn)
	return err
}

func (w *batchWriter) reset() {
	clear(w.vec)
	w.vec = w.vec[:0]
	w.unwritten = nil
	w.vecEnd = 0
	w.buf = w.buf[:0]
	if cap(w.buf) > maxRetainedBytes {
		w.buf = nil
	}
}
