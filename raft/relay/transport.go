package relay

import (
	"context"
	"io"
	"sync"
	"time"

	"github.com/lockd/lockd/raft"
)

// Transport is a raft.Transport that may send messages via other members.
type Transport struct {
	inner raft.Transport
	start time.Time

	mu         sync.Mutex // guards the fields below; never held while sending or delivering
	router     *Router
	timer      *time.Timer // fires at the router's deadline
	timerArmed bool        // timer is running
}

// New returns a Transport that wraps inner. Starting or closing the Transport also starts or closes
// inner. All members of the cluster must use a Transport from this package.
func New(inner raft.Transport, o Options) *Transport {
	return &Transport{inner: inner, start: time.Now(), router: NewRouter(o)}
}

// Start implements raft.Transport.
func (t *Transport) Start(h raft.Handler) error { return t.inner.Start(&handler{Handler: h, t: t}) }

// SetPeers implements raft.Transport.
func (t *Transport) SetPeers(peers []raft.Peer) {
	t.mu.Lock()
	t.router.SetPeers(peers)
	t.mu.Unlock()
	t.inner.SetPeers(peers)
}

// Send implements raft.Transport.
func (t *Transport) Send(ms []raft.Message) {
	t.mu.Lock()
	ms = t.router.Send(time.Since(t.start), ms)
	t.mu.Unlock()
	t.inner.Send(ms)
}

// SendSnapshot implements raft.Transport.
func (t *Transport) SendSnapshot(ctx context.Context, header raft.SnapshotHeader, r io.Reader) error {
	return t.inner.SendSnapshot(ctx, header, r)
}

// Close implements raft.Transport.
func (t *Transport) Close() error {
	err := t.inner.Close()
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer != nil {
		t.timer.Stop()
	}
	return err
}

// Relay returns the relay for messages to id, or zero if they are sent directly.
func (t *Transport) Relay(id raft.PeerID) raft.PeerID {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.router.Relay(id)
}

// Stats returns the message counters.
func (t *Transport) Stats() Stats {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.router.Stats()
}

// armTimer starts the timer if the router is collecting replies. t.mu must be held.
func (t *Transport) armTimer() {
	deadline, ok := t.router.Deadline()
	if !ok || t.timerArmed {
		return
	}
	t.timerArmed = true
	delay := max(deadline-time.Since(t.start), 0)
	if t.timer == nil {
		t.timer = time.AfterFunc(delay, t.wake)
		return
	}
	t.timer.Reset(delay)
}

func (t *Transport) wake() {
	t.mu.Lock()
	t.timerArmed = false
	ms := t.router.Wake(time.Since(t.start))
	t.armTimer()
	t.mu.Unlock()
	t.inner.Send(ms)
}

// handler unwraps and forwards the messages that the inner transport delivers.
type handler struct {
	raft.Handler

	t *Transport
}

// Receive implements raft.Handler. It splits the messages so that each call of the wrapped handler
// has a single sender.
func (h *handler) Receive(ms []raft.Message) {
	h.t.mu.Lock()
	local, forward := h.t.router.Receive(time.Since(h.t.start), ms)
	h.t.armTimer()
	h.t.mu.Unlock()
	if len(forward) > 0 {
		h.t.inner.Send(forward)
	}
	for len(local) > 0 {
		n := 1
		for n < len(local) && local[n].From == local[0].From {
			n++
		}
		h.Handler.Receive(local[:n:n])
		local = local[n:]
	}
}
