package memnet

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"

	"github.com/lockd/lockd/raft"
)

var (
	errCut   = errors.New("raft/memnet: link is cut")
	errReset = errors.New("raft/memnet: connection reset by peer")

	// ErrClosed is returned by Start and SendSnapshot after the Transport has been closed or
	// crashed.
	ErrClosed = errors.New("raft/memnet: transport is closed")
)

// Queue limits for a node with a slow Handler. When the log queue is full, new messages are
// dropped. When the urgent queue is full, its older half is dropped.
const (
	maxQueuedLogMessages    = 16 << 10
	maxQueuedUrgentMessages = 4 << 10
)

// Transport is the raft.Transport of one node.
type Transport struct {
	net  *Network
	id   raft.PeerID
	wake chan struct{} // signaled when a message or hint is queued
	done chan struct{} // closed when the transport shuts down
	wg   sync.WaitGroup

	// The fields below are guarded by net.mu.
	handler     raft.Handler
	closed      bool
	peers       map[raft.PeerID]struct{}
	streams     map[*stream]struct{}
	urgentQueue []raft.Message
	logQueue    []raft.Message
	hints       []raft.Hint
}

var _ raft.Transport = (*Transport)(nil)

// Start implements raft.Transport.
func (t *Transport) Start(h raft.Handler) error {
	t.net.mu.Lock()
	defer t.net.mu.Unlock()
	if t.closed {
		return ErrClosed
	}
	if t.handler != nil {
		return errors.New("raft/memnet: transport is already started")
	}
	t.handler = h
	t.wg.Go(func() { t.deliverLoop(h) })
	return nil
}

// SetPeers implements raft.Transport. It ignores the addresses.
func (t *Transport) SetPeers(peers []raft.Peer) {
	t.net.mu.Lock()
	defer t.net.mu.Unlock()
	t.peers = make(map[raft.PeerID]struct{}, len(peers))
	for _, p := range peers {
		t.peers[p.ID] = struct{}{}
	}
}

// Send implements raft.Transport.
func (t *Transport) Send(ms []raft.Message) {
	t.net.mu.Lock()
	defer t.net.mu.Unlock()
	if t.closed {
		return
	}
	for _, m := range ms {
		if m.From == t.id && m.To != t.id {
			t.net.transmit(m)
		}
	}
}

// Close implements raft.Transport. To peers, it is indistinguishable from a crash.
func (t *Transport) Close() error {
	t.net.mu.Lock()
	t.net.crash(t)
	t.net.mu.Unlock()
	t.wg.Wait()
	return nil
}

// hasPeer reports whether id was passed to SetPeers. t.net.mu must be held.
func (t *Transport) hasPeer(id raft.PeerID) bool {
	_, ok := t.peers[id]
	return ok
}

// enqueue queues a message for the Handler. t.net.mu must be held.
func (t *Transport) enqueue(m raft.Message) {
	switch {
	case t.handler == nil:
		return
	case !m.Urgent():
		if len(t.logQueue) >= maxQueuedLogMessages {
			return
		}
		t.logQueue = append(t.logQueue, m)
	default:
		if len(t.urgentQueue) >= maxQueuedUrgentMessages {
			t.urgentQueue = append([]raft.Message(nil), t.urgentQueue[maxQueuedUrgentMessages/2:]...)
		}
		t.urgentQueue = append(t.urgentQueue, m)
	}
	signal(t.wake)
}

// enqueueHint queues a hint for the Handler. t.net.mu must be held.
func (t *Transport) enqueueHint(h raft.Hint) {
	if t.handler != nil {
		t.hints = append(t.hints, h)
		signal(t.wake)
	}
}

func signal(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// deliverLoop calls the Handler until the transport is closed. It delivers urgent messages before
// log traffic, in batches of consecutive messages from one peer.
func (t *Transport) deliverLoop(h raft.Handler) {
	for {
		batch, hints, open := t.nextBatch()
		if !open {
			return
		}
		for _, hint := range hints {
			h.Hint(hint)
		}
		if len(batch) > 0 {
			h.Receive(batch)
		}
		if len(batch) > 0 || len(hints) > 0 {
			continue
		}
		select {
		case <-t.wake:
		case <-t.done:
			return
		}
	}
}

func (t *Transport) nextBatch() (batch []raft.Message, hints []raft.Hint, open bool) {
	t.net.mu.Lock()
	defer t.net.mu.Unlock()
	hints, t.hints = t.hints, nil
	q := &t.urgentQueue
	if len(*q) == 0 {
		q = &t.logQueue
	}
	n := 0
	for n < len(*q) && (*q)[n].From == (*q)[0].From {
		n++
	}
	batch, *q = (*q)[:n:n], (*q)[n:]
	return batch, hints, !t.closed
}

// SendSnapshot implements raft.Transport.
func (t *Transport) SendSnapshot(ctx context.Context, header raft.SnapshotHeader, r io.Reader) error {
	s, h, err := t.openStream(header)
	if err != nil {
		return fmt.Errorf("raft/memnet: send snapshot to %v: %w", header.To, err)
	}
	defer s.unregister()
	stop := context.AfterFunc(ctx, func() { s.fail(context.Cause(ctx)) })
	defer stop()
	s.to.wg.Go(func() { s.receive(h, header) })
	if _, err := io.Copy(s.w, r); err != nil {
		s.fail(err)
	} else {
		_ = s.w.Close()
	}
	if err := s.wait(); err != nil {
		return fmt.Errorf("raft/memnet: send snapshot to %v: %w", header.To, err)
	}
	return nil
}

func (t *Transport) openStream(header raft.SnapshotHeader) (*stream, raft.Handler, error) {
	n := t.net
	n.mu.Lock()
	defer n.mu.Unlock()
	to := n.nodes[header.To]
	switch {
	case t.closed:
		return nil, nil, ErrClosed
	case header.From != t.id:
		return nil, nil, fmt.Errorf("snapshot sender %v is not this node (%v)", header.From, t.id)
	case to == nil || to.handler == nil || (!t.hasPeer(header.To) && !to.hasPeer(t.id)):
		return nil, nil, raft.ErrUnreachable
	case n.links[linkKey{t.id, header.To}].Cut || n.links[linkKey{header.To, t.id}].Cut:
		return nil, nil, fmt.Errorf("%w: %w", raft.ErrUnreachable, errCut)
	}
	s := &stream{from: t, to: to, failed: make(chan struct{}), result: make(chan error, 1)}
	s.r, s.w = io.Pipe()
	t.streams[s], to.streams[s] = struct{}{}, struct{}{}
	return s, to.handler, nil
}

// stream is a snapshot transfer in progress.
type stream struct {
	from, to *Transport
	r        *io.PipeReader
	w        *io.PipeWriter
	result   chan error // receives the result of Handler.ReceiveSnapshot
	once     sync.Once
	failed   chan struct{} // closed when the stream is aborted
	cause    error         // set before failed is closed
}

func (s *stream) peerOf(t *Transport) *Transport {
	if s.from == t {
		return s.to
	}
	return s.from
}

// fail aborts the stream without blocking. Only the first cause is kept.
func (s *stream) fail(cause error) {
	s.once.Do(func() {
		s.cause = cause
		close(s.failed)
		_ = s.w.CloseWithError(fmt.Errorf("raft/memnet: snapshot aborted: %w", cause))
	})
}

func (s *stream) unregister() {
	s.from.net.mu.Lock()
	defer s.from.net.mu.Unlock()
	delete(s.from.streams, s)
	delete(s.to.streams, s)
}

// receive passes the stream to the receiver's Handler and records the result.
func (s *stream) receive(h raft.Handler, header raft.SnapshotHeader) {
	//nolint:forbidigo // the receiver's context is independent of the sender's
	ctx, cancel := context.WithCancelCause(context.Background())
	defer cancel(nil)
	done := make(chan struct{})
	defer close(done)
	go func() {
		select {
		case <-s.failed:
			cancel(s.cause)
		case <-done:
		}
	}()
	err := h.ReceiveSnapshot(ctx, header, s.r)
	if err == nil {
		var buf [1]byte
		if n, readErr := io.ReadFull(s.r, buf[:]); n > 0 {
			err = errors.New("receiver did not read the whole snapshot")
		} else if !errors.Is(readErr, io.EOF) {
			err = readErr
		}
	}
	s.result <- err
	_ = s.r.CloseWithError(errReceiverDone)
}

// errReceiverDone is returned to the sender's Write after the Handler has returned. stream.wait
// replaces it with the Handler's result.
var errReceiverDone = errors.New("raft/memnet: receiver stopped reading")

// wait blocks until the receiver has returned or the stream is aborted, and returns the result.
func (s *stream) wait() error {
	select {
	case <-s.failed:
	default:
		select {
		case err := <-s.result:
			return err
		case <-s.failed:
		}
	}
	switch {
	case errors.Is(s.cause, errReset) || errors.Is(s.cause, errCut):
		return fmt.Errorf("%w: %w", raft.ErrUnreachable, s.cause)
	case errors.Is(s.cause, errReceiverDone):
		return <-s.result
	}
	return s.cause
}
