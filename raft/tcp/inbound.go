package tcp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"time"

	"github.com/lockd/lockd/internal/platform/socket"
	"github.com/lockd/lockd/raft"
)

const (
	maxReceiveBatch = 512      // maximum messages per Handler.Receive call
	maxLingerBytes  = 64 << 10 // maximum bytes that linger discards
	// timeoutSlices is the number of consecutive short deadlines into which a timeout is divided.
	// With a single deadline, a process that was paused past it would time out although the
	// response is already in its socket. With several, a pause of any length uses up only one
	// deadline, and the next read still finds the response.
	timeoutSlices = 4
)

// inboundConn is an accepted connection on which a peer sends messages.
type inboundConn struct {
	*peerConn
	peer    raft.PeerID
	bootID  uint64
	address string
	pong    chan struct{}
	done    chan struct{} // closed when the read loop has exited
}

// closeGracefully closes the connection after notifying the peer that this process is still
// running.
func (c *inboundConn) closeGracefully(cause error) {
	// Record the cause first, because the peer may close the connection immediately.
	c.setCause(cause)
	_ = c.send(controlFrame(frameBye), byeTimeout)
	c.closeWithError(cause)
}

func (t *Transport) acceptLoop(ctx context.Context) {
	const minDelay, maxDelay = 5 * time.Millisecond, time.Second
	for delay := minDelay; ; {
		conn, err := t.listener.Accept()
		if err != nil {
			if ctx.Err() != nil || errors.Is(err, net.ErrClosed) {
				return
			}
			// The most likely cause is running out of file descriptors, so retry with backoff.
			t.log.Error("cannot accept connections", "error", err.Error())
			select {
			case <-ctx.Done():
				return
			case <-time.After(delay):
			}
			delay = min(2*delay, maxDelay)
			continue
		}
		delay = minDelay
		select {
		case t.handshakeSem <- struct{}{}:
			t.wg.Go(func() { t.serve(ctx, conn) })
		default:
			t.logRejection(ctx, conn, hello{},
				handshakeErrorf(CodeBusy, "too many concurrent handshakes (maximum %d)", maxHandshakes))
			_ = conn.Close()
		}
	}
}

// serve handles an accepted connection until it closes or ctx is done.
func (t *Transport) serve(ctx context.Context, conn net.Conn) {
	pc := newPeerConn(conn)
	stop := context.AfterFunc(ctx, func() { pc.closeWithError(ErrClosed) })
	defer stop()
	defer pc.closeWithError(nil)
	tuneSocket(conn, t.opts.Limits.Write)
	_ = pc.SetDeadline(time.Now().Add(t.opts.Limits.Handshake))
	c, h, err := t.acceptHandshake(ctx, pc)
	<-t.handshakeSem
	if err != nil {
		var rejection *HandshakeError
		if !errors.As(err, &rejection) {
			rejection = handshakeErrorf(CodeBadHello, "%v", err)
		}
		if ctx.Err() == nil {
			t.logRejection(ctx, conn, h, rejection)
			linger(pc)
		}
		return
	}
	_ = pc.SetDeadline(time.Time{})
	switch h.kind {
	case connMessages:
		t.serveMessages(ctx, c)
	case connSnapshot:
		t.receiveSnapshot(ctx, pc, h)
		<-t.snapshotSem
	case connProbe:
		linger(pc)
	case connRPC:
		if err := t.serveRPC(ctx, pc, h); err != nil && ctx.Err() == nil {
			t.log.Warn("failed to serve peer RPC", "remote", conn.RemoteAddr().String(),
				"from", h.from.String(), "error", err.Error())
		}
		<-t.rpcSem
		linger(pc)
	}
}

// linger waits for the other side to close. Closing with unread bytes would reset the connection
// and could discard the last response or TLS alert.
func linger(pc *peerConn) {
	_ = pc.SetReadDeadline(time.Now().Add(time.Second))
	_, _ = io.CopyN(io.Discard, pc.socket, maxLingerBytes)
}

func (t *Transport) logRejection(ctx context.Context, conn net.Conn, h hello, r *HandshakeError) {
	if suppressed, ok := t.rejectionLimiters.allow(r.Code, time.Now()); ok {
		t.log.Log(ctx, r.Code.logLevel(), "rejected connection",
			"address", t.addressOf(h.from), "peer", h.from.String(), "remote", conn.RemoteAddr().String(),
			"code", int(r.Code), "reason", r.Reason, "more_like_this", suppressed)
	}
}

// acceptHandshake performs the handshake on an accepted connection. It also sends a response if it
// rejects the hello.
func (t *Transport) acceptHandshake(ctx context.Context, pc *peerConn) (*inboundConn, hello, error) {
	r, err := t.negotiate(pc)
	if err != nil {
		return nil, hello{}, err
	}
	body, err := readHandshake(r, maxHelloBytes)
	var h hello
	if err == nil {
		h, err = decodeHello(body)
	}
	c := &inboundConn{
		peerConn: pc, peer: h.from, bootID: h.bootID, address: h.address,
		pong: make(chan struct{}, 1), done: make(chan struct{}),
	}
	var rejection *HandshakeError
	if err != nil && !errors.As(err, &rejection) {
		return nil, h, err
	}
	if rejection == nil {
		rejection = t.checkHello(ctx, h, c)
	}
	resp := helloResponse{identity: t.identity()}
	if rejection != nil {
		resp.code, resp.reason = rejection.Code, rejection.Reason
	}
	if _, err = pc.Write(resp.encode()); err == nil && rejection != nil {
		err = rejection
	}
	if err != nil && rejection == nil {
		t.unregister(c)
		if h.kind == connSnapshot {
			<-t.snapshotSem
		}
		if h.kind == connRPC {
			<-t.rpcSem
		}
	}
	return c, h, err
}

// checkHello validates h and registers the connection. It returns nil if h is accepted. The reason
// for a rejection is sent to the dialer.
func (t *Transport) checkHello(ctx context.Context, h hello, c *inboundConn) *HandshakeError {
	switch {
	case h.kind == connProbe:
		return nil
	case h.kind == connRPC:
		return t.admitRPC()
	case h.cluster != t.opts.Cluster:
		t.reportMisdirected(h)
		return handshakeErrorf(CodeClusterMismatch, "wrong cluster: dialed %x, but reached %x",
			h.cluster, t.opts.Cluster)
	case h.to != t.opts.Self:
		t.reportMisdirected(h)
		return handshakeErrorf(CodeIdentityMismatch, "wrong peer: dialed %v, but reached %v", h.to, t.opts.Self)
	case h.from == t.opts.Self && h.bootID == t.opts.Boot:
		return handshakeErrorf(CodeIdentityMismatch, "node %v has dialed itself", h.from)
	case h.from == t.opts.Self:
		return t.rejectClone(c, t.opts.Boot)
	case h.from.Node == 0:
		return handshakeErrorf(CodeBadHello, "hello has no sender ID")
	case t.currentHandler() == nil:
		return handshakeErrorf(CodeNotReady, "node %v has not been started yet", t.opts.Self)
	case h.kind == connSnapshot:
		return t.admitSnapshot(h)
	}
	return t.admitPeer(ctx, c)
}

// reportMisdirected reports a dialer that expects a different node at this address.
func (t *Transport) reportMisdirected(h hello) {
	if h.kind == connMessages && t.opts.Events.Misdirected != nil {
		t.opts.Events.Misdirected(Caller{Cluster: h.cluster, ID: h.from, Address: h.address})
	}
}

func (t *Transport) admitSnapshot(h hello) *HandshakeError {
	t.mu.RLock()
	c := t.inboundConns[h.from]
	t.mu.RUnlock()
	if c != nil && c.bootID != h.bootID {
		return handshakeErrorf(CodeBusy, "another process of node %v is connected", h.from)
	}
	select {
	case t.snapshotSem <- struct{}{}:
		return nil
	default:
		return handshakeErrorf(CodeBusy, "too many concurrent snapshots (maximum %d)", maxSnapshots)
	}
}

func (t *Transport) admitRPC() *HandshakeError {
	if t.opts.Answer == nil { // Answer is the RPC handler
		return handshakeErrorf(CodeNotReady, "node %v has no RPC handler", t.opts.Self)
	}
	select {
	case t.rpcSem <- struct{}{}:
		return nil
	default:
		return handshakeErrorf(CodeBusy, "too many concurrent RPCs (maximum %d)", maxRPCs)
	}
}

// admitPeer registers c as the connection from its peer. If the peer already has a connection with
// a different boot ID, admitPeer pings that older connection. If there is no response, the peer has
// restarted, and c replaces the older connection. If there is a response, two processes are running
// on copies of one data directory, and c is rejected.
func (t *Transport) admitPeer(ctx context.Context, c *inboundConn) *HandshakeError {
	for {
		existing, rejection := t.register(c)
		if existing == nil {
			return rejection
		}
		if t.ping(ctx, existing) {
			return t.rejectClone(c, existing.bootID)
		}
		existing.closeWithError(errUnresponsive)
		t.unregister(existing)
	}
}

func (t *Transport) rejectClone(c *inboundConn, bootID uint64) *HandshakeError {
	if t.opts.Events.Clone != nil {
		// Boot is the boot ID of the original process, and Second is that of the rejected one.
		t.opts.Events.Clone(Clone{Peer: c.peer, Boot: bootID, Second: c.bootID, Remote: c.socket.RemoteAddr().String()})
	}
	return handshakeErrorf(CodeClone,
		"two processes claim to be node %v: boot ID %x is still running, so boot ID %x is rejected",
		c.peer, bootID, c.bootID)
}

// register adds c to t.inboundConns. If a different process with the same PeerID is connected,
// register does not add c and returns that process's connection.
func (t *Transport) register(c *inboundConn) (existing *inboundConn, rejection *HandshakeError) {
	var replaced *inboundConn
	t.mu.Lock()
	defer func() {
		t.mu.Unlock()
		if replaced != nil {
			replaced.closeWithError(errReplaced)
		}
	}()
	old := t.inboundConns[c.peer]
	switch {
	case t.closed:
		return nil, handshakeErrorf(CodeNotReady, "node %v is closing", t.opts.Self)
	case old == nil && len(t.inboundConns) >= maxInboundConns:
		return nil, handshakeErrorf(CodeBusy, "too many connected peers (maximum %d)", maxInboundConns)
	case old != nil && old.bootID != c.bootID:
		return old, nil
	}
	replaced, t.inboundConns[c.peer] = old, c
	switch ps := t.senders[c.peer]; {
	case ps == nil && c.address != "":
		t.startSender(c.peer, c.address, false)
	case ps != nil && !ps.configured && ps.address != c.address:
		t.stopSender(ps)
		t.startSender(c.peer, c.address, false)
	case ps != nil && ps.configured:
		ps.suggest(c.address) // the peer is running again, possibly at a new address
	}
	return nil, nil
}

// unregister removes c from t.inboundConns if it is still the peer's current connection.
func (t *Transport) unregister(c *inboundConn) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.inboundConns[c.peer] != c {
		return
	}
	delete(t.inboundConns, c.peer)
	if ps := t.senders[c.peer]; ps != nil && !ps.configured {
		t.stopSender(ps)
	}
}

// hasInbound reports whether peer has a connection to this node.
func (t *Transport) hasInbound(peer raft.PeerID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.inboundConns[peer] != nil
}

// ping reports whether the process at the other end of c responds within the CloneCheck timeout.
func (t *Transport) ping(ctx context.Context, c *inboundConn) bool {
	select {
	case <-c.pong: // discard a stale pong
	default:
	}
	timeout := t.opts.Limits.CloneCheck
	if c.send(controlFrame(framePing), timeout) != nil {
		return false
	}
	ticker := time.NewTicker(timeout / timeoutSlices)
	defer ticker.Stop()
	for range timeoutSlices {
		select {
		case <-c.pong:
			return true
		case <-c.done:
			return false
		case <-ctx.Done():
			return false
		case <-ticker.C:
		}
	}
	return false
}

// serveMessages delivers the peer's messages until the connection closes. An unexpected disconnect
// is reported as a hint.
func (t *Transport) serveMessages(ctx context.Context, c *inboundConn) {
	log := t.log.With("address", t.addressOf(c.peer), "peer", c.peer.String())
	log.Info("peer connected", "remote", c.socket.RemoteAddr().String())
	c.closeWithError(t.readLoop(c))
	t.unregister(c)
	close(c.done)
	cause := c.closeCause()
	if ctx.Err() != nil || errors.Is(cause, errDeliberate) {
		return
	}
	if errors.Is(cause, errFrame) {
		log.Error("closed inbound peer connection", "cause", cause.Error())
		return
	}
	log.Info("peer disconnected", "cause", cause.Error())
	t.sendHint(c.peer, cause, false)
}

// readLoop reads messages and passes those that arrived together to the handler in one batch.
func (t *Transport) readLoop(c *inboundConn) error {
	handler := t.currentHandler()
	r := newFrameReader(socket.NewReader(c.Conn), readBufferBytes, maxFrameBytes)
	var batch []raft.Message
	var offset int64
	for {
		f, err := r.next()
		if err != nil {
			return err
		}
		switch f.kind {
		case framePong:
			signal(c.pong)
		case frameBye:
			err = errBye
		default:
			var m raft.Message
			m, err = decodeMessage(f)
			m.From, m.To = c.peer, t.opts.Self
			if err == nil {
				batch = append(batch, m)
			}
		}
		if len(batch) > 0 && (err != nil || len(batch) == maxReceiveBatch || !r.hasFrame()) {
			handler.Receive(batch)
			batch = nil
		}
		if err != nil {
			return fmt.Errorf("after %d bytes: %w", offset, err)
		}
		offset += int64(frameHeaderBytes + len(f.body))
	}
}
