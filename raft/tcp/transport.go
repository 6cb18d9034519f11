package tcp

import (
	"context"
	"errors"
	"log/slog"
	"math/rand/v2"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/raft"
)

// These errors mark connections that were closed deliberately. They do not indicate that the peer
// has failed, so they produce no hint.
var (
	errDeliberate   = errors.New("raft/tcp: connection closed deliberately")
	errRemoved      = newDeliberateError("the peer was removed")
	errReplaced     = newDeliberateError("connection replaced by a newer one from the peer")
	errUnresponsive = newDeliberateError(
		"peer did not respond to a ping, and another process has connected with its ID",
	)
	errBye = newDeliberateError("peer closed the connection gracefully")
)

type deliberateError string

func newDeliberateError(text string) error   { return deliberateError(text) }
func (e deliberateError) Error() string      { return "raft/tcp: " + string(e) }
func (deliberateError) Is(target error) bool { return target == errDeliberate }

// ErrClosed is returned by Start and SendSnapshot after the Transport is closed.
var ErrClosed = newDeliberateError("the transport is closed")

// Transport implements raft.Transport over TCP.
type Transport struct {
	opts              Options
	log               *slog.Logger
	listener          net.Listener
	handshakeSem      chan struct{} // semaphore for concurrent inbound handshakes
	rpcSem            chan struct{} // semaphore for concurrent inbound RPCs
	snapshotSem       chan struct{} // semaphore for concurrent inbound snapshots
	rejectionLimiters logLimiters
	stats             counters
	stopAccept        context.CancelCauseFunc
	wg                sync.WaitGroup

	mu              sync.RWMutex // guards the fields below
	handler         raft.Handler
	closed          bool
	status          Status
	hadPeers        bool // SetPeers was called with at least one peer
	senders         map[raft.PeerID]*peerSender
	inboundConns    map[raft.PeerID]*inboundConn
	snapshotCancels map[*context.CancelCauseFunc]struct{} // outbound snapshots in progress
}

var _ raft.Transport = (*Transport)(nil)

// counters holds the numbers of messages that were dropped without being written to a socket.
type counters struct {
	droppedLog, droppedUrgent atomic.Uint64
}

const (
	maxHandshakes   = 128
	maxSnapshots    = 4
	maxInboundConns = 2 * raft.MaxPeers
)

// New returns a Transport that is listening and responds to probes. It rejects messages and
// snapshots until Start is called.
func New(opts Options) (*Transport, error) {
	ctx, cancel := newRootContext()
	if err := opts.init(ctx); err != nil {
		cancel(nil)
		return nil, err
	}
	t := &Transport{
		opts:            opts,
		log:             opts.Logger,
		listener:        opts.Listener,
		handshakeSem:    make(chan struct{}, maxHandshakes),
		rpcSem:          make(chan struct{}, maxRPCs),
		snapshotSem:     make(chan struct{}, maxSnapshots),
		stopAccept:      cancel,
		senders:         map[raft.PeerID]*peerSender{},
		inboundConns:    map[raft.PeerID]*inboundConn{},
		snapshotCancels: map[*context.CancelCauseFunc]struct{}{},
	}
	t.wg.Go(func() { t.acceptLoop(ctx) })
	return t, nil
}

// newRootContext returns a context for background goroutines, which outlive the call that starts
// them.
func newRootContext() (context.Context, context.CancelCauseFunc) {
	return context.WithCancelCause(context.Background()) //nolint:forbidigo // there is no parent context
}

// Addr returns the address of the listener.
func (t *Transport) Addr() net.Addr { return t.listener.Addr() }

// SetStatus sets the status reported to probes. Detail is truncated to MaxDetailBytes. Once
// SetPeers has been called with any peer, the node belongs to a cluster and never reports Empty.
func (t *Transport) SetStatus(s Status) {
	s.Detail = append([]byte(nil), s.Detail[:min(len(s.Detail), MaxDetailBytes)]...)
	t.mu.Lock()
	defer t.mu.Unlock()
	t.status = s
}

func (t *Transport) identity() Identity {
	t.mu.RLock()
	defer t.mu.RUnlock()
	s := t.status
	s.Empty = s.Empty && !t.hadPeers
	return Identity{Cluster: t.opts.Cluster, ID: t.opts.Self, Boot: t.opts.Boot, Status: s}
}

// Start implements raft.Transport.
func (t *Transport) Start(h raft.Handler) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return ErrClosed
	}
	if t.handler != nil {
		return errors.New("raft/tcp: transport already started")
	}
	t.handler = h
	return nil
}

// currentHandler returns the handler, or nil before Start.
func (t *Transport) currentHandler() raft.Handler {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.handler
}

// SetPeers implements raft.Transport. It may be called before Start. If a peer's address changes,
// the new address is dialed immediately.
func (t *Transport) SetPeers(peers []raft.Peer) {
	addresses := make(map[raft.PeerID]string, len(peers))
	for _, p := range peers {
		if p.ID != t.opts.Self {
			addresses[p.ID] = p.Address
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed {
		return
	}
	t.hadPeers = t.hadPeers || len(peers) > 0
	for id, ps := range t.senders {
		if _, configured := addresses[id]; ps.configured && !configured {
			t.stopSender(ps)
			if c := t.inboundConns[id]; c != nil {
				t.wg.Go(func() { c.closeGracefully(errRemoved) })
			}
		}
	}
	for id, address := range addresses {
		ps := t.senders[id]
		if ps != nil && ps.address == address {
			ps.configured = true
			ps.dialNow()
			continue
		}
		if ps != nil {
			t.stopSender(ps)
		}
		t.startSender(id, address, true)
	}
}

// startSender creates and starts the sender for a peer. The caller must hold t.mu.
func (t *Transport) startSender(peer raft.PeerID, address string, configured bool) {
	ctx, cancel := newRootContext()
	ps := &peerSender{
		t: t, peer: peer, address: address, cancel: cancel, configured: configured,
		log:    t.log.With("address", address, "peer", peer.String()),
		random: rand.New(rand.NewPCG(t.opts.Seed, uint64(peer.Node)^peer.Incarnation)),
		wake:   make(chan struct{}, 1),
		redial: make(chan struct{}, 1),
	}
	if configured {
		ps.dialNow()
	}
	if c := t.inboundConns[peer]; configured && c != nil {
		ps.suggest(c.address) // a node that is catching up can have an outdated configuration
	}
	t.senders[peer] = ps
	t.wg.Go(func() { ps.run(ctx) })
}

// stopSender stops and removes ps. The caller must hold t.mu.
func (t *Transport) stopSender(ps *peerSender) {
	ps.cancel(errRemoved)
	delete(t.senders, ps.peer)
}

// Send implements raft.Transport. It drops a message if its sender is not this node or its
// recipient is unknown.
func (t *Transport) Send(ms []raft.Message) {
	t.mu.RLock()
	defer t.mu.RUnlock()
	for len(ms) > 0 {
		n := 1
		for n < len(ms) && ms[n].To == ms[0].To {
			n++
		}
		if ps := t.senders[ms[0].To]; ps != nil {
			ps.push(ms[:n])
		}
		ms = ms[n:]
	}
}

// Close implements raft.Transport. It must not be called from a Handler method.
func (t *Transport) Close() error {
	t.mu.Lock()
	wasOpen := !t.closed
	t.closed = true
	for _, ps := range t.senders {
		ps.cancel(ErrClosed)
	}
	clear(t.senders)
	for cancel := range t.snapshotCancels {
		(*cancel)(ErrClosed)
	}
	t.mu.Unlock()
	var err error
	if wasOpen {
		t.stopAccept(ErrClosed)
		err = t.listener.Close()
	}
	t.wg.Wait()
	return err
}

func (t *Transport) sendHint(peer raft.PeerID, cause error, refused bool) {
	if h := t.currentHandler(); h != nil {
		h.Hint(raft.Hint{Peer: peer, Reason: cause.Error(), Refused: refused})
	}
}

// logLimiter limits repeated log messages with the same Code to one per logInterval. It is not safe
// for concurrent use.
type logLimiter struct {
	code       Code
	lastLogged time.Time
	suppressed int
}

const logInterval = 30 * time.Second

// allow reports whether a message should be logged. If so, it also returns the number of messages
// suppressed since the last one.
func (l *logLimiter) allow(code Code, now time.Time) (suppressed int, ok bool) {
	if !l.lastLogged.IsZero() && code == l.code && now.Sub(l.lastLogged) < logInterval {
		l.suppressed++
		return 0, false
	}
	suppressed = l.suppressed
	l.code = code
	l.lastLogged = now
	l.suppressed = 0
	return suppressed, true
}

// logLimiters holds a logLimiter for each Code. It is safe for concurrent use.
type logLimiters struct {
	mu     sync.Mutex // guards the field below
	byCode [numCodes]logLimiter
}

func (l *logLimiters) allow(code Code, now time.Time) (suppressed int, ok bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.byCode[min(int(code), numCodes-1)].allow(code, now)
}
