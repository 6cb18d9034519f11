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

// sender writes the messages of a lane to one connection. Its buffers belong to the goroutine that has the link's turn.
type sender struct {
	lane   *lane
	link   *link
	direct *socket.Writer // nil: every write may wait, as with TLS
	batch  []raft.Message
	out    batchWriter
}

func newSender(l *lane, k *link) *sender {
	return &sender{lane: l, link: k, direct: socket.NewWriter(k.Conn)}
}

// run writes what tryWrite leaves. Its result is nil when the connection ended otherwise.
func (s *sender) run(gone <-chan struct{}) error {
	for {
		all, err := s.write()
		if err != nil {
			return err
		}
		if all {
			select {
			case <-s.lane.wake:
			case <-gone:
				return nil
			}
		}
	}
}

// write writes one batch, and reports whether that was all.
func (s *sender) write() (all bool, err error) {
	s.link.turn <- struct{}{}
	defer func() { <-s.link.turn }()
	_ = s.link.SetWriteDeadline(time.Now().Add(s.lane.t.o.Limits.Write))
	if err := s.link.writeRest(); err != nil {
		return false, err
	}
	all = s.encode(math.MaxInt)
	return all, s.out.flush(s.link)
}

// tryWrite writes a small batch without waiting, and reports whether nothing is left for run.
func (s *sender) tryWrite() bool {
	if s.direct == nil {
		return false
	}
	select {
	case s.link.turn <- struct{}{}:
		defer func() { <-s.link.turn }()
	default:
		return false
	}
	if s.link.rest != nil {
		return false
	}
	defer s.out.reset()
	all := s.encode(largeEntry) // so all bytes are in buf
	if len(s.out.buf) == 0 {
		return all
	}
	n, err := s.direct.TryWrite(s.out.buf)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) { // run sets a new deadline
		s.link.blame(err)
	}
	if n < len(s.out.buf) {
		s.link.rest = slices.Clone(s.out.buf[n:])
		return false
	}
	return all
}

// encode moves the next batch from the lane to out; see lane.take.
func (s *sender) encode(limit int) (all bool) {
	s.batch, all = s.lane.take(s.batch[:0], limit)
	for i := range s.batch {
		if err := s.out.add(&s.batch[i]); err != nil {
			s.lane.log.Error("dropped a message that cannot be sent", "error", err.Error())
		}
	}
	s.lane.t.stats.sent.Add(uint64(len(s.batch)))
	clear(s.batch)
	return all
}

// batchWriter encodes messages into one buffer and writes it at once. Large entries are not copied: one writev gathers
// them from where they lie.
type batchWriter struct {
	buf  []byte
	cut  int         // buf up to here is in vec
	vec  net.Buffers // pieces of buf and entries
	rest net.Buffers // what WriteTo eats
}

const keepBytes = 1 << 20 // of a buffer between batches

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
	w.buf = appendAppend(w.buf, m.Term, &a)
	for _, e := range a.Entries {
		if e.Size() < largeEntry {
			w.buf = append(w.buf, e.Bytes()...)
			continue
		}
		w.vec = append(w.vec, w.buf[w.cut:len(w.buf):len(w.buf)], e.Bytes())
		w.cut = len(w.buf)
	}
	return nil
}

func (w *batchWriter) flush(k *link) error {
	if len(w.buf) == 0 {
		return nil
	}
	defer w.reset()
	if len(w.vec) == 0 {
		_, err := k.Conn.Write(w.buf)
		return err
	}
	w.vec = append(w.vec, w.buf[w.cut:])
	w.rest = w.vec
	_, err := w.rest.WriteTo(k.Conn)
	return err
}

func (w *batchWriter) reset() {
	clear(w.vec)
	w.vec, w.rest, w.cut, w.buf = w.vec[:0], nil, 0, w.buf[:0]
	if cap(w.buf) > keepBytes {
		w.buf = nil
	}
}
