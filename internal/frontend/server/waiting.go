package server

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// Limits of a WaitingListener.
const (
	maxWaitingConns    = 64
	waitingConnTimeout = 5 * time.Second
)

// A WaitingListener is the client port of a node that has no cluster yet. It rejects clients with
// the reason, because they would otherwise report only a timeout. Afterward, it acts as the wrapped
// listener.
type WaitingListener struct {
	net.Listener
	tls    *tls.Config
	reason func() string

	done      chan struct{} // closed when Run has stopped accepting
	firstConn net.Conn      // the last result that Run accepted, which belongs to Accept
	firstErr  error
	takeFirst sync.Once
}

// NewWaitingListener wraps l, whose connections use TLS if config is not nil. Connections are
// rejected until reason returns "" for one.
func NewWaitingListener(l net.Listener, config *tls.Config, reason func() string) *WaitingListener {
	return &WaitingListener{Listener: l, tls: config, reason: reason, done: make(chan struct{})}
}

// Run rejects connections until the wait has ended. If ctx is done first, it closes the listener.
func (l *WaitingListener) Run(ctx context.Context) {
	var wg sync.WaitGroup
	defer wg.Wait()
	defer close(l.done)
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	slots := make(chan struct{}, maxWaitingConns)
	for {
		c, err := l.Listener.Accept()
		reason := l.reason()
		if err != nil || reason == "" {
			l.firstConn, l.firstErr = c, err
			return
		}
		select {
		case slots <- struct{}{}:
			wg.Go(func() {
				l.reject(ctx, c, reason)
				<-slots
			})
		default:
			_ = c.Close()
		}
	}
}

// reject responds to the Hello with a Goodbye, and closes the connection.
func (l *WaitingListener) reject(ctx context.Context, socket net.Conn, reason string) {
	defer func() { _ = socket.Close() }()
	defer context.AfterFunc(ctx, func() { _ = socket.Close() })()
	_ = socket.SetDeadline(time.Now().Add(waitingConnTimeout))
	c := socket
	if l.tls != nil {
		c = tls.Server(socket, l.tls)
	}
	if _, err := wire.NewReader(c, wire.MaxHelloSize).Read(); err != nil {
		return
	}
	if frame, err := wire.Append(nil, &wire.Goodbye{Code: wire.NoLeader, Text: reason}); err == nil {
		_, _ = c.Write(frame) // the client reconnects either way
	}
}

// Accept implements [net.Listener]. It blocks at least until Run has stopped accepting.
func (l *WaitingListener) Accept() (c net.Conn, err error) {
	<-l.done
	l.takeFirst.Do(func() { c, err = l.firstConn, l.firstErr })
	if c == nil && err == nil {
		return l.Listener.Accept()
	}
	return c, err
}
