package tcp

import (
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"os"
	"sync"
	"time"

	"github.com/lockd/lockd/raft"
)

// In the handshake, the dialer sends a hello, and the listener sends a response. All later data
// consists of frames. Both handshake messages start with a preamble of magic (8 bytes), version (2)
// and body length (2), so that any two versions can at least reject each other cleanly.
const (
	magic            = "lockraft"
	version          = 1
	preambleBytes    = len(magic) + 2 + 2
	maxHelloBytes    = 1 + 16 + 16 + 16 + 8 + 1 + raft.MaxAddressBytes
	maxResponseBytes = 1 + 16 + 16 + 8 + 1 + 2 + MaxDetailBytes + 1 + maxReasonBytes
	maxReasonBytes   = 255
)

// connType is the kind of traffic that a connection carries.
type connType uint8

const (
	connMessages connType = 1 + iota
	connSnapshot
	connProbe
	connRPC
)

// Code identifies the reason why a connection was rejected.
type Code uint8

// Code values are part of the wire protocol.
const (
	codeOK               Code = 0
	CodeVersionMismatch  Code = 1 // the protocol versions differ
	CodeClusterMismatch  Code = 2 // the nodes belong to different clusters
	CodeIdentityMismatch Code = 3 // the listener is not the expected peer
	CodeClone            Code = 4 // another process with the same PeerID is running
	CodeNotReady         Code = 5 // the node has not been started
	CodeBusy             Code = 6 // too many connections
	CodeBadHello         Code = 7 // the hello is malformed
	CodeTLSMismatch      Code = 8 // the TLS settings or certificates are incompatible
	numCodes                  = 9
)

// logLevel returns the level at which to log a rejection. CodeNotReady is normal while a cluster is
// starting.
func (c Code) logLevel() slog.Level {
	if c == CodeNotReady {
		return slog.LevelInfo
	}
	return slog.LevelWarn
}

// HandshakeError reports that either side rejected a connection during the handshake.
type HandshakeError struct {
	Code   Code
	Reason string
	// Remote is the address of the node that rejected the connection.
	Remote string
	// By is the identity that the rejecting node reported.
	By Identity
}

func (r *HandshakeError) Error() string {
	return fmt.Sprintf("raft/tcp: connection rejected by %s: %s", r.Remote, r.Reason)
}

func handshakeErrorf(code Code, format string, args ...any) *HandshakeError {
	return &HandshakeError{Code: code, Reason: fmt.Sprintf(format, args...)}
}

// errBadHandshake is wrapped by errors that report a malformed handshake.
var errBadHandshake = errors.New("raft/tcp: bad handshake")

// hello is the dialer's handshake message.
type hello struct {
	kind     connType
	cluster  [16]byte
	from, to raft.PeerID
	bootID   uint64
	// address is the dialer's advertised address.
	address string
}

func (h *hello) encode() []byte {
	return encodeWithPreamble(func(b []byte) []byte {
		b = append(b, byte(h.kind))
		b = append(b, h.cluster[:]...)
		b = appendUint64s(b, uint64(h.from.Node), h.from.Incarnation, uint64(h.to.Node), h.to.Incarnation, h.bootID)
		b = append(b, byte(len(h.address)))
		return append(b, h.address...)
	})
}

func decodeHello(b []byte) (hello, error) {
	c := cursor{b: b}
	h := hello{kind: connType(c.u8())}
	copy(h.cluster[:], c.take(len(h.cluster)))
	h.from = c.peer()
	h.to = c.peer()
	h.bootID = c.u64()
	h.address = string(c.take(int(c.u8())))
	if !c.done() || h.kind < connMessages || h.kind > connRPC {
		return hello{}, fmt.Errorf("%w: malformed hello (%d bytes, connection type %d)",
			errBadHandshake, len(b), h.kind)
	}
	return h, nil
}

// helloResponse is the listener's handshake message.
type helloResponse struct {
	code     Code
	reason   string
	identity Identity
}

func (resp *helloResponse) encode() []byte {
	reason := resp.reason[:min(len(resp.reason), maxReasonBytes)]
	return encodeWithPreamble(func(b []byte) []byte {
		b = append(b, byte(resp.code))
		b = append(b, resp.identity.Cluster[:]...)
		b = appendUint64s(b, uint64(resp.identity.ID.Node), resp.identity.ID.Incarnation, resp.identity.Boot)
		b = append(b, flagIf(resp.identity.Status.Empty, flag1))
		b = binary.LittleEndian.AppendUint16(b, uint16(len(resp.identity.Status.Detail)))
		b = append(b, resp.identity.Status.Detail...)
		b = append(b, byte(len(reason)))
		return append(b, reason...)
	})
}

func decodeHelloResponse(b []byte) (helloResponse, error) {
	c := cursor{b: b}
	resp := helloResponse{code: Code(c.u8())}
	copy(resp.identity.Cluster[:], c.take(len(resp.identity.Cluster)))
	resp.identity.ID, resp.identity.Boot = c.peer(), c.u64()
	resp.identity.Status.Empty = c.flags(flag1) != 0
	if detail := c.take(int(c.u16())); len(detail) > 0 {
		resp.identity.Status.Detail = append([]byte(nil), detail...)
	}
	resp.reason = string(c.take(int(c.u8())))
	if !c.done() {
		return helloResponse{}, fmt.Errorf("%w: malformed response (%d bytes)", errBadHandshake, len(b))
	}
	return resp, nil
}

// encodeWithPreamble returns the preamble followed by the bytes that appendBody appends.
func encodeWithPreamble(appendBody func([]byte) []byte) []byte {
	b := append(make([]byte, 0, preambleBytes+maxHelloBytes), magic...)
	b = binary.LittleEndian.AppendUint16(b, version)
	b = append(b, 0, 0)
	b = appendBody(b)
	binary.LittleEndian.PutUint16(b[preambleBytes-2:], uint16(len(b)-preambleBytes))
	return b
}

// readHandshake reads one handshake message and returns its body, which must not exceed limit
// bytes. It returns a *HandshakeError if the protocol version differs.
func readHandshake(r io.Reader, limit int) ([]byte, error) {
	var preamble [preambleBytes]byte
	if _, err := io.ReadFull(r, preamble[:]); err != nil {
		return nil, noEOF(err)
	}
	if string(preamble[:len(magic)]) != magic {
		return nil, fmt.Errorf("%w: invalid magic %q", errBadHandshake, preamble[:len(magic)])
	}
	c := cursor{b: preamble[len(magic):]}
	v, n := c.u16(), int(c.u16())
	if v != version {
		_, _ = io.CopyN(io.Discard, r, int64(n))
		return nil, handshakeErrorf(CodeVersionMismatch, "unsupported protocol version %d, want %d", v, version)
	}
	if n > limit {
		return nil, fmt.Errorf("%w: size %d exceeds the maximum of %d bytes", errBadHandshake, n, limit)
	}
	body := make([]byte, n)
	_, err := io.ReadFull(r, body)
	return body, noEOF(err)
}

// peerConn is a connection to another node. Reads and writes use TLS if it is enabled.
//
// Writers are serialized by a channel, not by the mutex inside net.Conn. In tests, the virtual
// clock of a synctest bubble cannot advance while a goroutine is blocked on a mutex.
type peerConn struct {
	net.Conn
	socket    net.Conn
	writeLock chan struct{}
	// pending is the unwritten remainder of a batch. The next writer must write it first.
	pending []byte

	mu    sync.Mutex // guards the field below
	cause error
}

func newPeerConn(socket net.Conn) *peerConn {
	return &peerConn{Conn: socket, socket: socket, writeLock: make(chan struct{}, 1)}
}

// closeWithError records cause and immediately closes the underlying socket, bypassing TLS.
func (pc *peerConn) closeWithError(cause error) {
	pc.setCause(cause)
	_ = pc.socket.Close()
}

// setCause records why the connection is closing. Only the first non-nil cause is kept.
func (pc *peerConn) setCause(cause error) {
	pc.mu.Lock()
	defer pc.mu.Unlock()
	if pc.cause == nil {
		pc.cause = cause
	}
}

func (pc *peerConn) closeCause() error {
	pc.mu.Lock()
	defer pc.mu.Unlock()
	return pc.cause
}

// Write writes b while holding the write lock.
func (pc *peerConn) Write(b []byte) (int, error) {
	pc.writeLock <- struct{}{}
	defer func() { <-pc.writeLock }()
	return pc.Conn.Write(b)
}

// send writes a frame after any pending data. It is safe to call concurrently with other writers.
func (pc *peerConn) send(b []byte, timeout time.Duration) error {
	timer := time.NewTimer(timeout)
	defer timer.Stop()
	select {
	case pc.writeLock <- struct{}{}:
	case <-timer.C:
		return os.ErrDeadlineExceeded
	}
	defer func() { <-pc.writeLock }()
	_ = pc.SetWriteDeadline(time.Now().Add(timeout))
	if err := pc.writePending(); err != nil {
		return err
	}
	_, err := pc.Conn.Write(b)
	return err
}

// writePending writes the remainder of the last batch. The caller must hold the write lock.
func (pc *peerConn) writePending() error {
	if pc.pending == nil {
		return nil
	}
	n, err := pc.Conn.Write(pc.pending)
	pc.pending = pc.pending[n:]
	if len(pc.pending) == 0 {
		pc.pending = nil
	}
	return err
}

// sendKeepAlive sends a keepalive frame unless another write is in progress. Any data resets the
// idle timeout of the peer, so the keepalive is then unnecessary.
func (pc *peerConn) sendKeepAlive() error {
	select {
	case pc.writeLock <- struct{}{}:
	default:
		return nil
	}
	defer func() { <-pc.writeLock }()
	_, err := pc.Conn.Write(controlFrame(frameKeepAlive))
	return err
}

// dial connects to address and performs the handshake. The error wraps raft.ErrUnreachable or is a
// *HandshakeError.
func (t *Transport) dial(ctx context.Context, address string, h hello) (*peerConn, Identity, error) {
	ctx, cancel := context.WithTimeout(ctx, t.opts.Limits.Handshake)
	defer cancel()
	socket, err := t.connect(ctx, address)
	if err != nil {
		return nil, Identity{}, fmt.Errorf("%w: %w", raft.ErrUnreachable, err)
	}
	tuneSocket(socket, t.opts.Limits.Write)
	pc := newPeerConn(socket)
	if t.opts.TLS != nil && !t.opts.DialPlaintext {
		pc.Conn = tls.Client(socket, clientTLS(t.opts.TLS, address))
	}
	stop := context.AfterFunc(ctx, func() { pc.closeWithError(context.Cause(ctx)) })
	identity, err := t.dialHandshake(pc, address, h)
	if err == nil && !stop() {
		err = fmt.Errorf("%w: handshake: %w", raft.ErrUnreachable, context.Cause(ctx))
	}
	if err != nil {
		stop()
		_ = socket.Close()
		return nil, Identity{}, err
	}
	return pc, identity, nil
}

func (t *Transport) connect(ctx context.Context, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(ctx, t.opts.Limits.Connect)
	defer cancel()
	return t.opts.Dial(ctx, address)
}

func clientTLS(config *tls.Config, address string) *tls.Config {
	if config.ServerName != "" {
		return config
	}
	config = config.Clone()
	config.ServerName = address
	if host, _, err := net.SplitHostPort(address); err == nil {
		config.ServerName = host
	}
	return config
}

// exchangeHello sends h with this node's identity and returns the identity of the listener.
func (t *Transport) exchangeHello(pc *peerConn, h hello) (Identity, error) {
	h.cluster = t.opts.Cluster
	h.from = t.opts.Self
	h.bootID = t.opts.Boot
	h.address = t.opts.Advertise
	if _, err := pc.Write(h.encode()); err != nil {
		return Identity{}, fmt.Errorf("%w: handshake: %w", raft.ErrUnreachable, err)
	}
	remote := pc.socket.RemoteAddr().String()
	body, err := readHandshake(pc, maxResponseBytes)
	if rejection, ok := errors.AsType[*HandshakeError](err); ok {
		rejection.Remote = remote
		return Identity{}, rejection
	}
	if err != nil {
		return Identity{}, fmt.Errorf("%w: handshake: %w", raft.ErrUnreachable, err)
	}
	resp, err := decodeHelloResponse(body)
	switch {
	case err != nil:
		return Identity{}, fmt.Errorf("%w: %w", raft.ErrUnreachable, err)
	case resp.code != codeOK:
		return resp.identity, &HandshakeError{Code: resp.code, Reason: resp.reason, Remote: remote, By: resp.identity}
	case h.kind < connProbe && (resp.identity.Cluster != t.opts.Cluster || resp.identity.ID != h.to):
		return resp.identity, &HandshakeError{
			CodeIdentityMismatch,
			fmt.Sprintf("unexpected node %v of cluster %x", resp.identity.ID, resp.identity.Cluster),
			remote,
			resp.identity,
		}
	}
	return resp.identity, nil
}

// Probe returns the identity of the node at address, which may belong to any cluster. Neither side
// needs to be started.
func (t *Transport) Probe(ctx context.Context, address string) (Identity, error) {
	pc, identity, err := t.dial(ctx, address, hello{kind: connProbe})
	if err != nil {
		return identity, fmt.Errorf("probe %s: %w", address, err)
	}
	_ = pc.socket.Close()
	return identity, nil
}
