package server

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// Sizes and times of what connections keep in buffers.
const (
	freeBytes      = 16 << 10               // that each connection may keep beside all others
	largeBytes     = 64 << 10               // of an answer, from which on it waits for room
	chunkBytes     = 64 << 10               // that are written before the peer is known to read
	socketBytes    = 256 << 10              // that the kernel keeps for it
	memoryPatience = 500 * time.Millisecond // with who keeps much, while there is no room for others
	frameWait      = 2 * time.Second        // for room: what stands behind a large frame, KeepAlives too, is better sent to another node
)

// buffers bounds what the connections of all clients together keep in buffers: answers that were not read, and frames that have not come
// whole. A large one waits until there is room for all of it. When there is none, those who have kept others waiting for longest are closed.
// Most clients never count: they keep less than freeBytes.
type buffers struct {
	most  int64
	used  atomic.Int64
	short chan struct{} // has room for one: somebody waits for room
	turn  chan struct{} // has room for one: whoever is in it gets the next room

	mu   sync.Mutex            // guards the fields below; nothing else is locked while it is held
	kept map[*stream]time.Time // who keeps more than freeBytes, and since when they have read nothing
	room chan struct{}         // closed when there is room; nil while nobody waits
}

func (b *buffers) init(most int) {
	b.most, b.short, b.turn = int64(most), make(chan struct{}, 1), make(chan struct{}, 1)
	b.kept = make(map[*stream]time.Time)
}

// change follows what a connection keeps beyond freeBytes.
func (b *buffers) change(s *stream, from, to int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used.Add(to-from) <= b.most && b.room != nil {
		close(b.room)
		b.room = nil
	}
	switch {
	case to == 0:
		delete(b.kept, s)
	case from == 0:
		b.kept[s] = time.Now()
	}
}

// reads notes that the peer of a connection reads.
func (b *buffers) reads(s *stream) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, ok := b.kept[s]; ok {
		b.kept[s] = time.Now()
	}
}

// await blocks while there is no room, or until the connection is closed.
func (b *buffers) await(s *stream) {
	for {
		b.mu.Lock()
		if b.used.Load() <= b.most {
			b.mu.Unlock()
			return
		}
		if b.room == nil {
			b.room = make(chan struct{})
		}
		room := b.room
		b.mu.Unlock()
		signal(b.short)
		select {
		case <-room:
		case <-s.done:
			return
		}
	}
}

// run makes room when somebody waits for it, until ctx ends.
func (b *buffers) run(ctx context.Context) {
	for {
		select {
		case <-b.short:
		case <-ctx.Done():
			return
		}
		for b.used.Load() > b.most {
			if !b.dismiss() && !rest(ctx, memoryPatience/10) {
				return
			}
		}
	}
}

// dismiss closes connections that have kept others waiting, until half of the memory is free: more will come. It reports whether there were
// any.
func (b *buffers) dismiss() bool {
	b.mu.Lock()
	var slow []*stream
	for s, since := range b.kept {
		if time.Since(since) >= memoryPatience {
			slow = append(slow, s)
		}
	}
	slices.SortFunc(slow, func(x, y *stream) int { return b.kept[x].Compare(b.kept[y]) })
	b.mu.Unlock()
	for _, s := range slow {
		if s.hasUnread() {
			s.dismiss(&closeError{wire.TooSlow, "nothing was read while others waited for memory"})
		} else {
			s.leave(&closeError{wire.TooSlow, "the rest of a frame did not come while others waited for memory"})
		}
		if b.used.Load() <= b.most/2 {
			break
		}
	}
	return len(slow) > 0
}

// takeIn takes in what a connection is to keep, when there is room. One waits at a time, so that they do not all find the same room.
func (b *buffers) takeIn(s *stream, keep func()) {
	select {
	case b.turn <- struct{}{}:
		b.await(s)
		keep()
		<-b.turn
	case <-s.done:
	}
}

// boundSocket keeps the kernel from taking megabytes for a client that reads nothing.
func boundSocket(c net.Conn) {
	c = bare(c)
	if begun, ok := c.(*hasBegun); ok {
		c = begun.Conn
	}
	if socket, ok := c.(interface{ SetWriteBuffer(bytes int) error }); ok {
		_ = socket.SetWriteBuffer(socketBytes) // else it takes more
	}
}

// sizeOf returns how many bytes a message has at least.
func sizeOf(m wire.Message) (n int) {
	switch m := m.(type) {
	case *wire.LockReply:
		for i := range m.Lock.Holders {
			n += len(m.Lock.Holders[i].Value) + len(m.Lock.Holders[i].Metadata)
		}
		for i := range m.Lock.Waiters {
			n += len(m.Lock.Waiters[i].Value) + len(m.Lock.Waiters[i].Metadata)
		}
	case *wire.SessionReply:
		for i := range m.Sessions {
			n += len(m.Sessions[i].Metadata)
		}
	case *wire.ListReply:
		for i := range m.Locks {
			n += len(m.Locks[i].Name)
		}
	}
	return n
}

// count tells what the connection keeps; the caller holds mu.
func (s *stream) count() {
	if s.buffers == nil {
		return
	}
	kept := int64(max(0, len(s.urgent)+len(s.bulk)+s.inHand+s.partial+s.aside-freeBytes))
	if s.closed {
		kept = 0
	}
	if kept != s.kept {
		s.buffers.change(s, s.kept, kept)
		s.kept = kept
	}
}

// keepAside tells how much fill keeps, which was asked as the peer had read what came before. It does not wait for room: those who have kept others
// waiting for longest are closed.
func (s *stream) keepAside(bytes int) {
	s.mu.Lock()
	before := s.aside
	if s.aside = bytes; before != bytes {
		s.count()
	}
	s.mu.Unlock()
	if bytes == 0 {
		return
	}
	s.buffers.reads(s)
	if s.buffers.used.Load() > s.buffers.most {
		signal(s.buffers.short)
	}
}

// hasUnread reports whether something waits for the peer to read.
func (s *stream) hasUnread() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.urgent)+len(s.bulk)+s.inHand > 0
}

// put writes a piece, and notes on the way that the peer reads.
func (s *stream) put(piece []byte) error {
	for len(piece) > 0 {
		n := min(len(piece), chunkBytes)
		if _, err := s.net.Write(piece[:n]); err != nil {
			return err
		}
		if piece = piece[n:]; len(piece) > 0 {
			s.goesOn()
		}
	}
	return nil
}

func (s *stream) goesOn() {
	if s.buffers != nil {
		s.buffers.reads(s)
	}
	s.mu.Lock()
	deadline := s.deadline()
	s.mu.Unlock()
	if !deadline.IsZero() {
		_ = s.net.SetWriteDeadline(deadline) // of a closed connection: the write tells
	}
}
