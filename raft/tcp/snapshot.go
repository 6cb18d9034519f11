package tcp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"github.com/lockd/lockd/raft"
)

// errSnapshotSource is wrapped by errors from the reader passed to SendSnapshot.
var errSnapshotSource = errors.New("raft/tcp: cannot read outgoing snapshot")

// SnapshotRejectedError reports that the receiver rejected a snapshot.
type SnapshotRejectedError struct {
	Peer   raft.PeerID
	Reason string
}

func (e *SnapshotRejectedError) Error() string {
	return fmt.Sprintf("raft/tcp: snapshot rejected by node %v: %s", e.Peer, e.Reason)
}

// SendSnapshot implements raft.Transport. If reading r fails, the returned error wraps the read
// error. It wraps a [*SnapshotRejectedError] if the receiver rejects the snapshot, and
// raft.ErrUnreachable if the peer is unreachable or times out.
func (t *Transport) SendSnapshot(ctx context.Context, header raft.SnapshotHeader, r io.Reader) error {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	address, err := t.registerSnapshot(header, &cancel)
	if err != nil {
		return err
	}
	defer t.unregisterSnapshot(&cancel)
	pc, _, err := t.dial(ctx, address, hello{kind: connSnapshot, to: header.To})
	if err != nil {
		return fmt.Errorf("send snapshot to %v at %s: %w", header.To, address, err)
	}
	defer pc.closeWithError(nil)
	stop := context.AfterFunc(ctx, func() { pc.closeWithError(context.Cause(ctx)) })
	defer stop()
	if err := t.streamSnapshot(pc, header, &contextReader{ctx, r}); err != nil {
		if ctx.Err() != nil {
			err = context.Cause(ctx)
		}
		return fmt.Errorf("send snapshot to %v at %s: %w", header.To, address, err)
	}
	return nil
}

// contextReader fails once ctx is done. The connection is closed asynchronously, so without this
// check, data could still be sent after Close has returned.
type contextReader struct {
	ctx context.Context //nolint:containedctx // scoped to one SendSnapshot call
	r   io.Reader
}

func (r *contextReader) Read(p []byte) (int, error) {
	n, err := r.r.Read(p)
	if r.ctx.Err() != nil {
		return 0, context.Cause(r.ctx)
	}
	return n, err
}

func (t *Transport) registerSnapshot(
	header raft.SnapshotHeader,
	cancel *context.CancelCauseFunc,
) (address string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	ps := t.senders[header.To]
	switch {
	case t.closed:
		return "", ErrClosed
	case header.From != t.opts.Self:
		return "", fmt.Errorf("raft/tcp: snapshot sender %v is not this node (%v)", header.From, t.opts.Self)
	case ps == nil:
		return "", fmt.Errorf("%w: unknown peer %v", raft.ErrUnreachable, header.To)
	}
	t.snapshotCancels[cancel] = struct{}{}
	address, _ = ps.currentAddress()
	return address, nil
}

func (t *Transport) unregisterSnapshot(cancel *context.CancelCauseFunc) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.snapshotCancels, cancel)
}

// streamSnapshot sends the snapshot and returns the receiver's result. The receiver sends
// keepalives throughout. One goroutine reads them and closes the connection after an idle timeout,
// which also interrupts a blocked write.
func (t *Transport) streamSnapshot(pc *peerConn, header raft.SnapshotHeader, r io.Reader) error {
	result := make(chan error, 1)
	var wg sync.WaitGroup
	wg.Go(func() {
		// Limits.Silence is the idle timeout.
		err := readResult(withIdleTimeout(pc, t.opts.Limits.Silence), header.To)
		result <- err
		pc.closeWithError(err)
	})
	stopKeepAlives := t.startKeepAlives(pc, pc.closeWithError)
	defer func() {
		pc.closeWithError(nil) // unblock the goroutines before waiting for them
		stopKeepAlives()
		wg.Wait()
	}()
	err := writeStream(pc, header, r)
	if err == nil || !errors.Is(err, errSnapshotSource) {
		// The receiver's result, or the lack of one, is more informative than a write error.
		return <-result
	}
	return err
}

func readResult(in io.Reader, from raft.PeerID) error {
	r := newFrameReader(in, frameHeaderBytes+maxResultBytes, 1+maxResultBytes)
	for {
		f, err := r.next()
		switch {
		case err != nil:
			return fmt.Errorf("%w: read snapshot result: %w", raft.ErrUnreachable, err)
		case f.kind == frameKeepAlive:
		case f.kind == frameResult && len(f.body) == 1 && f.body[0] == 0:
			return nil
		case f.kind == frameResult && len(f.body) > 0 && f.body[0] == 1:
			return &SnapshotRejectedError{from, string(f.body[1:])}
		default:
			return fmt.Errorf("%w: invalid snapshot result (type %d, %d bytes)", errFrame, f.kind, len(f.body))
		}
	}
}

// startKeepAlives sends keepalives on pc until stop is called. It calls onError if a write fails.
func (t *Transport) startKeepAlives(pc *peerConn, onError func(error)) (stop func()) {
	const keepAlivesPerTimeout = 4
	done := make(chan struct{})
	var wg sync.WaitGroup
	wg.Go(func() {
		// Limits.Silence is the idle timeout.
		ticker := time.NewTicker(t.opts.Limits.Silence / keepAlivesPerTimeout)
		defer ticker.Stop()
		for {
			select {
			case <-done:
				return
			case <-ticker.C:
				if err := pc.sendKeepAlive(); err != nil {
					onError(err)
					return
				}
			}
		}
	})
	return func() {
		close(done)
		wg.Wait()
	}
}

// receiveSnapshot passes the stream on pc to the Handler and returns the result to the sender.
func (t *Transport) receiveSnapshot(ctx context.Context, pc *peerConn, h hello) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	in := newStreamReader(withIdleTimeout(pc, t.opts.Limits.Silence)) // Silence is the idle timeout
	header, err := in.readHeader()
	if err == nil && (header.From != h.from || header.To != t.opts.Self) {
		err = fmt.Errorf("%w: snapshot header (from %v to %v) does not match the connection (from %v to %v)",
			errFrame, header.From, header.To, h.from, t.opts.Self)
	}
	if err == nil {
		stopKeepAlives := t.startKeepAlives(pc, cancel)
		err = t.currentHandler().ReceiveSnapshot(ctx, header, in)
		stopKeepAlives()
		if err == nil {
			err = in.finish()
		}
	}
	if err != nil {
		t.log.Warn("rejected snapshot", "peer", h.from.String(), "error", err.Error())
	}
	if pc.send(encodeResult(err), t.opts.Limits.Silence) == nil {
		lingerUntil(pc, time.Now().Add(t.opts.Limits.Silence))
	}
}

// lingerUntil discards any data that arrives after the result was sent. Closing with unread data
// would reset the connection and could discard the result.
func lingerUntil(pc *peerConn, deadline time.Time) {
	_ = pc.SetReadDeadline(deadline)
	_, _ = io.Copy(io.Discard, pc)
}

// idleTimeoutReader fails if no data arrives within the timeout.
type idleTimeoutReader struct {
	conn    net.Conn
	timeout time.Duration
}

func withIdleTimeout(conn net.Conn, timeout time.Duration) io.Reader {
	return idleTimeoutReader{conn, timeout}
}

func (r idleTimeoutReader) Read(p []byte) (n int, err error) {
	for range timeoutSlices {
		_ = r.conn.SetReadDeadline(time.Now().Add(r.timeout / timeoutSlices))
		n, err = r.conn.Read(p)
		if !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
	}
	return n, fmt.Errorf("no data received for %v: %w", r.timeout, err)
}
