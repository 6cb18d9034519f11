package tcp

import (
	"bytes"
	"context"
	"io"
	"log/slog"
	"net"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/raft"
)

// pipeNet is an in-memory network of net.Pipe connections for use in synctest bubbles.
type pipeNet struct {
	mu        sync.Mutex // guards the fields below
	listeners map[string]*pipeListener
	dials     map[string]int
}

type pipeListener struct {
	net   *pipeNet
	name  string
	conns chan net.Conn
	done  chan struct{}
	once  sync.Once
}

type pipeAddr string

func (pipeAddr) Network() string  { return "pipe" }
func (a pipeAddr) String() string { return string(a) }

func newPipeNet() *pipeNet {
	return &pipeNet{listeners: map[string]*pipeListener{}, dials: map[string]int{}}
}

func (n *pipeNet) listen(name string) net.Listener {
	l := &pipeListener{net: n, name: name, conns: make(chan net.Conn), done: make(chan struct{})}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.listeners[name] = l
	return l
}

func (n *pipeNet) dial(ctx context.Context, name string) (net.Conn, error) {
	n.mu.Lock()
	l := n.listeners[name]
	n.dials[name]++
	n.mu.Unlock()
	if l == nil {
		return nil, &net.OpError{
			Op:   "dial",
			Net:  "pipe",
			Addr: pipeAddr(name),
			Err:  os.NewSyscallError("connect", syscall.ECONNREFUSED),
		}
	}
	client, server := net.Pipe()
	select {
	case l.conns <- server:
		return client, nil
	case <-l.done:
		return nil, syscall.ECONNREFUSED
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

func (n *pipeNet) dialCount(name string) int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.dials[name]
}

func (l *pipeListener) Accept() (net.Conn, error) {
	select {
	case c := <-l.conns:
		return c, nil
	case <-l.done:
		return nil, net.ErrClosed
	}
}

func (l *pipeListener) Close() error {
	l.once.Do(func() {
		close(l.done)
		l.net.mu.Lock()
		defer l.net.mu.Unlock()
		if l.net.listeners[l.name] == l {
			delete(l.net.listeners, l.name)
		}
	})
	return nil
}

func (l *pipeListener) Addr() net.Addr { return pipeAddr(l.name) }

// node is a Transport together with a Handler that records its messages, hints, events and log
// output.
type node struct {
	*Transport
	peer raft.Peer

	onReceive  func([]raft.Message)
	onSnapshot func(ctx context.Context, r io.Reader) error

	mu         sync.Mutex // guards the fields below
	received   []raft.Message
	hints      []timestamped[raft.Hint]
	clones     []Clone
	rejections []HandshakeError
	log        bytes.Buffer
}

type timestamped[T any] struct {
	value T
	time  time.Time
}

var (
	testCluster  = [16]byte{'t', 'e', 's', 't'}
	otherCluster = [16]byte{'o', 't', 'h', 'e', 'r'}
	peerA        = raft.PeerID{Node: 1, Incarnation: 0xa}
	peerB        = raft.PeerID{Node: 2, Incarnation: 0xb}
)

// open creates a node whose address is the string form of its PeerID. If configure is not nil, it
// is applied to the options first.
func (n *pipeNet) open(t *testing.T, id raft.PeerID, configure func(*Options)) *node {
	t.Helper()
	nd := &node{}
	o := Options{
		Cluster: testCluster, Self: id, Listener: n.listen(id.String()), Dial: n.dial,
		Logger: slog.New(slog.NewTextHandler(nd, nil)),
		Events: Events{
			Clone:   func(c Clone) { nd.withLock(func() { nd.clones = append(nd.clones, c) }) },
			Refused: func(r HandshakeError) { nd.withLock(func() { nd.rejections = append(nd.rejections, r) }) },
		},
	}
	if configure != nil {
		configure(&o)
	}
	tr, err := New(o)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = tr.Close() })
	nd.Transport, nd.peer = tr, raft.Peer{ID: id, Address: o.Listener.Addr().String()}
	return nd
}

func (n *pipeNet) start(t *testing.T, id raft.PeerID, peers ...raft.Peer) *node {
	t.Helper()
	nd := n.open(t, id, nil)
	nd.startWithPeers(t, peers...)
	return nd
}

func (nd *node) startWithPeers(t *testing.T, peers ...raft.Peer) {
	t.Helper()
	if err := nd.Start(nd); err != nil {
		t.Fatal(err)
	}
	nd.SetPeers(peers)
}

func (nd *node) withLock(f func()) {
	nd.mu.Lock()
	defer nd.mu.Unlock()
	f()
}

// Write records log output.
func (nd *node) Write(p []byte) (int, error) {
	nd.withLock(func() { nd.log.Write(p) })
	return len(p), nil
}

func (nd *node) Receive(ms []raft.Message) {
	if nd.onReceive != nil {
		nd.onReceive(ms)
	}
	nd.withLock(func() { nd.received = append(nd.received, ms...) })
}

func (nd *node) ReceiveSnapshot(ctx context.Context, _ raft.SnapshotHeader, r io.Reader) error {
	return nd.onSnapshot(ctx, r)
}

func (nd *node) Hint(h raft.Hint) {
	nd.withLock(func() { nd.hints = append(nd.hints, timestamped[raft.Hint]{h, time.Now()}) })
}

// messages waits until all goroutines are blocked and returns the received messages.
func (nd *node) messages() []raft.Message {
	synctest.Wait()
	nd.mu.Lock()
	defer nd.mu.Unlock()
	return slices.Clone(nd.received)
}

func (nd *node) receivedHints() []timestamped[raft.Hint] {
	synctest.Wait()
	nd.mu.Lock()
	defer nd.mu.Unlock()
	return slices.Clone(nd.hints)
}

// events returns the recorded Clone and Refused events.
func (nd *node) events() ([]Clone, []HandshakeError) {
	synctest.Wait()
	nd.mu.Lock()
	defer nd.mu.Unlock()
	return slices.Clone(nd.clones), slices.Clone(nd.rejections)
}

// countLogLines returns the number of log lines that contain all of parts.
func (nd *node) countLogLines(parts ...string) (n int) {
	synctest.Wait()
	nd.mu.Lock()
	defer nd.mu.Unlock()
	for line := range strings.Lines(nd.log.String()) {
		if !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(line, part) }) {
			n++
		}
	}
	return n
}

func (nd *node) sendHeartbeat(to raft.PeerID, round uint64) raft.Message {
	m := raft.Message{From: nd.peer.ID, To: to, Term: 1, Body: raft.Heartbeat{Round: round}}
	nd.Send([]raft.Message{m})
	return m
}

// newAppend returns an Append with one entry at index that has size bytes of data.
func newAppend(from, to raft.PeerID, index raft.Index, size int) raft.Message {
	e := raft.NewEntry(raft.Position{Index: index, Term: 1}, raft.KindCommand, make([]byte, size))
	prev := raft.Position{Index: index - 1, Term: 1}
	if index == 1 {
		prev.Term = 0
	}
	return raft.Message{From: from, To: to, Term: 1, Body: raft.Append{Prev: prev, Entries: []raft.Entry{e}}}
}

// bodyAs returns the body of m, or the zero value if the body has a different type.
func bodyAs[B raft.Body](m raft.Message) B {
	b, _ := m.Body.(B)
	return b
}

func closeAll(t *testing.T, nodes ...*node) {
	t.Helper()
	for _, nd := range nodes {
		if err := nd.Close(); err != nil {
			t.Errorf("close %v: %v", nd.peer.ID, err)
		}
	}
}
