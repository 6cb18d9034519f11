package bootstrap

import (
	"net"
	"sync"
)

// A handoffListener is a listener whose socket can be passed from one transport to the next.
//
// Closing the socket and binding its port again is not reliable. Another process can take the port,
// and a child process that is being started keeps a copy of the socket until it calls exec.
type handoffListener struct {
	socket     *listenSocket
	ownsSocket bool // false after handOff
	closeOnce  sync.Once
	closed     chan struct{}
}

// A listenSocket accepts connections on its own goroutine, because a pending call of
// [net.Listener.Accept] can only be interrupted by closing the listener.
type listenSocket struct {
	net.Listener
	accepted chan acceptResult
	closing  chan struct{}
	wg       sync.WaitGroup
}

type acceptResult struct {
	conn net.Conn
	err  error
}

// newHandoffListener takes ownership of l.
func newHandoffListener(l net.Listener) *handoffListener {
	s := &listenSocket{Listener: l, accepted: make(chan acceptResult), closing: make(chan struct{})}
	s.wg.Go(s.acceptLoop)
	return &handoffListener{socket: s, ownsSocket: true, closed: make(chan struct{})}
}

func (s *listenSocket) acceptLoop() {
	for {
		conn, err := s.Accept()
		select {
		case s.accepted <- acceptResult{conn, err}:
		case <-s.closing:
			if err == nil {
				_ = conn.Close()
			}
			return
		}
	}
}

// handOff returns a new listener that owns the socket. Closing l then leaves the socket open.
// It must be called before Close.
func (l *handoffListener) handOff() *handoffListener {
	l.ownsSocket = false
	return &handoffListener{socket: l.socket, ownsSocket: true, closed: make(chan struct{})}
}

// Accept implements [net.Listener].
func (l *handoffListener) Accept() (net.Conn, error) {
	select {
	case r := <-l.socket.accepted:
		return r.conn, r.err
	case <-l.closed:
		return nil, net.ErrClosed
	}
}

// Addr implements [net.Listener].
func (l *handoffListener) Addr() net.Addr { return l.socket.Addr() }

// Close interrupts Accept, and closes the socket unless it was handed off.
func (l *handoffListener) Close() (err error) {
	l.closeOnce.Do(func() {
		close(l.closed)
		if l.ownsSocket {
			close(l.socket.closing)
			err = l.socket.Close()
			l.socket.wg.Wait()
		}
	})
	return err
}
