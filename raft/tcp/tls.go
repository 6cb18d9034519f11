package tcp

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"

	"github.com/lockd/lockd/raft"
)

// A TLS connection starts with a handshake record, and a plaintext connection starts with magic.
const (
	tlsHandshakeRecord = 0x16
	tlsHeaderBytes     = 5 // record type, version and length
)

// TLS alerts that identify why the peer rejected a certificate (RFC 8446, section 6.2).
const (
	alertCertificateExpired = 45
	alertUnknownCA          = 48
)

// Values of TLSError.Reason.
const (
	reasonPeerPlaintext   = "the peer does not use TLS, but this node does"
	reasonPeerTLS         = "the peer uses TLS, but this node does not"
	reasonDialsPlaintext  = "the peer connects without TLS, but this node requires TLS"
	reasonRequiresTLS     = "the peer requires TLS, but this node connects without it"
	reasonClosed          = "the peer closed the connection during the TLS handshake; it may not use TLS"
	reasonUnknownCA       = "the peer's certificate is signed by an unknown CA"
	reasonExpired         = "the peer's certificate has expired or is not valid yet"
	reasonNameMismatch    = "the peer's certificate is for another cluster name or host"
	reasonOwnUnknownCA    = "the peer does not trust the CA of this node's certificate"
	reasonOwnExpired      = "the peer rejects this node's certificate as expired or not valid yet"
	reasonOwnNameMismatch = "the peer expects a certificate for another cluster name or host"
	reasonOwnRejected     = "the peer rejects this node's certificate or TLS settings; check the CA and the expiry date"
	reasonOther           = "the TLS handshake failed"
)

// TLSError is the error of a connection that failed because the TLS settings or certificates of
// its two sides are incompatible. A failed dial also wraps raft.ErrUnreachable.
type TLSError struct {
	// Address is the dialed address. For an inbound connection it is the address of the peer if
	// that is known, and otherwise the remote host.
	Address string
	// Inbound reports whether the other side dialed. That side is not authenticated.
	Inbound bool
	// Reason is one of a few fixed descriptions of the mismatch.
	Reason string
	// Err is the underlying error, or nil.
	Err error
}

func (e *TLSError) Error() string {
	text := fmt.Sprintf("TLS mismatch with %s: %s", e.Address, e.Reason)
	if e.Err != nil {
		text += " (" + e.Err.Error() + ")"
	}
	return text
}

// Unwrap returns the underlying error.
func (e *TLSError) Unwrap() error { return e.Err }

// Closed reports whether the peer closed the connection without responding to the TLS handshake. In
// that case, the dialed address may not be a Raft port at all.
func (e *TLSError) Closed() bool { return e.Reason == reasonClosed }

// inboundMismatch records a mismatch on an accepted connection. An empty address is replaced by the
// remote host.
func (t *Transport) inboundMismatch(pc *peerConn, address, reason string, cause error) *HandshakeError {
	if address == "" {
		address = pc.socket.RemoteAddr().String()
		if host, _, err := net.SplitHostPort(address); err == nil {
			address = host
		}
	}
	e := t.opts.Mismatches.add(&TLSError{Address: address, Inbound: true, Reason: reason, Err: cause})
	return handshakeErrorf(CodeTLSMismatch, "%v", e)
}

// replayConn is a connection whose first bytes were already read from the socket.
type replayConn struct {
	net.Conn
	r io.Reader
}

// Read implements io.Reader.
func (c *replayConn) Read(b []byte) (int, error) { return c.r.Read(b) }

// negotiate detects whether an accepted connection uses TLS and, if so, completes the handshake. It
// returns the reader from which to read the hello. The error is a *HandshakeError for a mismatch.
func (t *Transport) negotiate(pc *peerConn) (io.Reader, error) {
	firstByte := make([]byte, 1)
	if _, err := io.ReadFull(pc.socket, firstByte); err != nil {
		return nil, noEOF(err)
	}
	r := io.MultiReader(bytes.NewReader(firstByte), pc.socket)
	switch isTLS := firstByte[0] == tlsHandshakeRecord; {
	case isTLS && t.opts.TLS != nil:
		return pc, t.acceptTLS(pc, r)
	case isTLS:
		return nil, t.rejectTLS(pc, r)
	case t.opts.TLS != nil && !t.opts.AcceptPlaintext:
		return nil, t.rejectPlaintext(pc, r)
	}
	return r, nil
}

func (t *Transport) acceptTLS(pc *peerConn, r io.Reader) error {
	conn := tls.Server(&replayConn{pc.socket, r}, t.opts.TLS)
	pc.Conn = conn
	err := conn.Handshake() //nolint:noctx // the socket has a deadline and is closed with the transport
	reason := handshakeReason(err)
	if reason == "" {
		return err
	}
	// A dialer that rejects the name in a certificate sends a generic alert, but its server name
	// indication shows which name it expects.
	ownName, requestedName := t.opts.TLS.ServerName, conn.ConnectionState().ServerName
	if reason == reasonOwnRejected && ownName != "" && requestedName != "" && requestedName != ownName {
		reason = reasonOwnNameMismatch
		err = fmt.Errorf("peer requested server name %.255q instead of %q", requestedName, ownName)
	}
	return t.inboundMismatch(pc, "", reason, err)
}

// rejectTLS sends a plaintext response to a TLS handshake, so that the dialer can detect that this
// node does not use TLS.
func (t *Transport) rejectTLS(pc *peerConn, r io.Reader) error {
	var header [tlsHeaderBytes]byte
	if _, err := io.ReadFull(r, header[:]); err != nil {
		return noEOF(err)
	}
	if _, err := io.CopyN(io.Discard, r, int64(binary.BigEndian.Uint16(header[3:]))); err != nil {
		return noEOF(err)
	}
	rejection := t.inboundMismatch(pc, "", reasonPeerTLS, nil)
	resp := helloResponse{code: CodeTLSMismatch, reason: "this node does not use TLS"}
	_, _ = pc.Write(resp.encode()) // the connection is rejected either way
	return rejection
}

// rejectPlaintext responds to a plaintext hello. The response omits the identity of this node,
// because the dialer is not authenticated.
func (t *Transport) rejectPlaintext(pc *peerConn, r io.Reader) error {
	body, err := readHandshake(r, maxHelloBytes)
	if err != nil {
		return err
	}
	h, err := decodeHello(body)
	if err != nil {
		return err
	}
	rejection := t.inboundMismatch(pc, t.addressOf(h.from), reasonDialsPlaintext, nil)
	resp := helloResponse{code: CodeTLSMismatch, reason: "this node requires TLS"}
	_, _ = pc.Write(resp.encode()) // the connection is rejected either way
	return rejection
}

// dialHandshake performs the TLS handshake, if any, and exchanges the hello and its response.
func (t *Transport) dialHandshake(pc *peerConn, address string, h hello) (Identity, error) {
	failHandshake := func(reason string, cause error) (Identity, error) {
		if reason != "" {
			cause = t.opts.Mismatches.add(&TLSError{Address: address, Reason: reason, Err: cause})
		}
		return Identity{}, fmt.Errorf("%w: handshake: %w", raft.ErrUnreachable, cause)
	}
	if conn, ok := pc.Conn.(*tls.Conn); ok {
		err := conn.Handshake() //nolint:noctx // dial closes the socket when its context ends
		_, isPlaintext := errors.AsType[tls.RecordHeaderError](err)
		switch {
		case isPlaintext:
			return failHandshake(reasonPeerPlaintext, nil)
		// A server of another protocol may close the connection without a response.
		case errors.Is(err, io.EOF):
			return failHandshake(reasonClosed, nil)
		case err != nil:
			return failHandshake(handshakeReason(err), err)
		}
		t.opts.Mismatches.clearClosed(address)
	}
	identity, err := t.exchangeHello(pc, h)
	if rejection, ok := errors.AsType[*HandshakeError](err); ok && rejection.Code == CodeTLSMismatch {
		return failHandshake(reasonRequiresTLS, nil)
	}
	// In TLS 1.3 the server verifies the dialer's certificate after the dialer's TLS handshake has
	// returned. A rejection therefore arrives as an alert during the exchange of hellos.
	if alert := remoteAlert(err); alert != nil {
		return failHandshake(handshakeReason(alert), alert)
	}
	return identity, err
}

// remoteAlert returns the error for a TLS alert from the peer, if err wraps one.
func remoteAlert(err error) *net.OpError {
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "remote error" {
		return op
	}
	return nil
}

// handshakeReason returns the TLSError.Reason for a TLS handshake error. It returns "" if err is
// nil or a network error.
func handshakeReason(err error) string {
	if alert := remoteAlert(err); alert != nil {
		switch alert.Err.Error() { // the type of the alert is not exported
		case tls.AlertError(alertUnknownCA).Error():
			return reasonOwnUnknownCA
		case tls.AlertError(alertCertificateExpired).Error():
			return reasonOwnExpired
		}
		return reasonOwnRejected
	}
	_, isUnknownCA := errors.AsType[x509.UnknownAuthorityError](err)
	_, isOtherName := errors.AsType[x509.HostnameError](err)
	invalid, isInvalid := errors.AsType[x509.CertificateInvalidError](err)
	switch {
	case isUnknownCA:
		return reasonUnknownCA
	case isOtherName:
		return reasonNameMismatch
	case isInvalid && invalid.Reason == x509.Expired:
		return reasonExpired
	case err == nil || isNetworkError(err):
		return ""
	}
	return reasonOther
}

func isNetworkError(err error) bool {
	_, isNet := errors.AsType[net.Error](err)
	return isNet || errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) || errors.Is(err, io.ErrClosedPipe)
}
