package tcp

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockd/lockd/raft"
)

const (
	// MaxCallBytes is the maximum size of a request or response of [Transport.Call].
	MaxCallBytes = 256 << 10
	// maxRPCs is the maximum number of RPCs that a Transport handles concurrently.
	maxRPCs = 32
	// rpcTimeout is the time limit for handling one RPC.
	rpcTimeout = time.Minute
)

const (
	frameRequest frameType = 112 + iota
	frameResponse
	frameError // error response; the body is the error text
)

// Caller identifies the node that opened a connection, as reported in its handshake. It is only as
// trustworthy as the connection's TLS certificate.
type Caller struct {
	Cluster [16]byte
	ID      raft.PeerID
	// Address is the caller's advertised address.
	Address string
}

// HandlerError is returned by [Transport.Call] when the RPC handler of the remote node returns an
// error.
type HandlerError struct{ Reason string }

func (e *HandlerError) Error() string { return e.Reason }

// Call sends an opaque request to the node at address, which may belong to any cluster, and returns
// the response from that node's Options.Answer. Neither side needs to be started. Call blocks until
// the response arrives or ctx is done.
//
// If no response arrives, the error wraps raft.ErrUnreachable, and the remote node may or may not
// have handled the request. If the remote node rejects the connection or responds with an error,
// the error wraps a [*HandshakeError] or a [*HandlerError].
func (t *Transport) Call(ctx context.Context, address string, req []byte) ([]byte, error) {
	resp, _, err := t.timedCall(ctx, address, req)
	return resp, err
}

// Ping is like [Transport.Call], but returns the round-trip time instead of the response. The time
// excludes the connection setup.
func (t *Transport) Ping(ctx context.Context, address string, req []byte) (time.Duration, error) {
	_, rtt, err := t.timedCall(ctx, address, req)
	return rtt, err
}

func (t *Transport) timedCall(ctx context.Context, address string, req []byte) ([]byte, time.Duration, error) {
	if len(req) > MaxCallBytes {
		return nil, 0, fmt.Errorf("call %s: request size %d exceeds the maximum of %d bytes",
			address, len(req), MaxCallBytes)
	}
	pc, _, err := t.dial(ctx, address, hello{kind: connRPC})
	if err != nil {
		return nil, 0, fmt.Errorf("call %s: %w", address, err)
	}
	defer pc.closeWithError(nil)
	defer context.AfterFunc(ctx, func() { pc.closeWithError(context.Cause(ctx)) })()
	start := time.Now()
	resp, err := roundTrip(pc, req)
	if err == nil {
		return resp, time.Since(start), nil
	}
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	if _, isHandlerErr := errors.AsType[*HandlerError](err); !isHandlerErr {
		err = fmt.Errorf("%w: %w", raft.ErrUnreachable, err)
	}
	return nil, 0, fmt.Errorf("call %s: %w", address, err)
}

func roundTrip(pc *peerConn, req []byte) ([]byte, error) {
	if _, err := pc.Write(append(appendFrameHeader(nil, frameRequest, len(req)), req...)); err != nil {
		return nil, err
	}
	f, err := newFrameReader(pc, readBufferBytes, 1+MaxCallBytes).next()
	if err != nil {
		return nil, noEOF(err)
	}
	body := append([]byte(nil), f.body...)
	if f.kind == frameError {
		return nil, &HandlerError{Reason: string(body)}
	}
	if f.kind == frameResponse {
		return body, nil
	}
	return nil, fmt.Errorf("%w: unexpected type %d for an RPC response", errFrame, f.kind)
}

// serveRPC reads one request and writes its response. It returns an error if it sent no response.
func (t *Transport) serveRPC(ctx context.Context, pc *peerConn, h hello) error {
	ctx, cancel := context.WithTimeout(ctx, rpcTimeout)
	defer cancel()
	_ = pc.SetReadDeadline(time.Now().Add(t.opts.Limits.Handshake))
	f, err := newFrameReader(pc, readBufferBytes, 1+MaxCallBytes).next()
	if err != nil {
		return noEOF(err)
	}
	if f.kind != frameRequest {
		return fmt.Errorf("%w: unexpected type %d for an RPC request", errFrame, f.kind)
	}
	// Call the application's RPC handler.
	resp, err := t.opts.Answer(ctx, Caller{Cluster: h.cluster, ID: h.from, Address: h.address},
		append([]byte(nil), f.body...))
	kind := frameResponse
	if err == nil && len(resp) > MaxCallBytes {
		err = fmt.Errorf("response size %d exceeds the maximum of %d bytes", len(resp), MaxCallBytes)
	}
	if err != nil {
		reason := err.Error()
		kind, resp = frameError, []byte(reason[:min(len(reason), MaxCallBytes)])
	}
	_ = pc.SetWriteDeadline(time.Now().Add(t.opts.Limits.Write))
	_, err = pc.Write(append(appendFrameHeader(nil, kind, len(resp)), resp...))
	return err
}
