package rafttest

import (
	"context"
	"errors"
	"io"
	"reflect"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/raft"
)

// OpenTransport creates an unstarted transport for one node and returns it with its address. All
// transports from the same OpenTransport must be able to reach each other. Closing a transport
// simulates the exit of its process.
type OpenTransport func(t *testing.T, id raft.PeerID) (tr raft.Transport, address string)

// waitTimeout is the timeout for conditions that normally hold almost immediately.
const waitTimeout = 30 * time.Second

// TestTransport checks that an implementation of raft.Transport conforms to the interface. It calls
// setup once per subtest, and closes the transports that it opens.
func TestTransport(t *testing.T, setup func(t *testing.T) OpenTransport) {
	t.Helper()
	tests := []struct {
		name string
		run  func(t *transportTest)
	}{
		{"DeliversAllMessageTypes", testAllMessageTypes},
		{"SendDoesNotRetainSlice", testSendDoesNotRetainSlice},
		{"ReceiveBatchHasOneSender", testBatchHasOneSender},
		{"SendNeverBlocks", testSendNeverBlocks},
		{"UrgentOvertakesLogTraffic", testUrgentOvertakesLogTraffic},
		{"RemovedPeerReceivesNothing", testRemovedPeer},
		{"ReplyToUnlistedPeer", testUnlistedPeer},
		{"SnapshotArrivesIntact", testSnapshot},
		{"SnapshotIsRejected", testSnapshotRejected},
		{"SnapshotSourceFails", testSnapshotSourceFails},
		{"SnapshotSenderDies", testSnapshotSenderDies},
		{"SnapshotReceiverDies", testSnapshotReceiverDies},
		{"SnapshotIsCanceled", testSnapshotCanceled},
		{"ClosedPeerProducesHints", testHints},
		{"ReconnectsToRestartedPeer", testRestart},
		{"CloseWaitsForHandler", testCloseWaitsForHandler},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			test.run(&transportTest{T: t, open: setup(t)})
		})
	}
}

// transportTest holds the nodes of one subtest.
type transportTest struct {
	*testing.T

	open  OpenTransport
	peers []raft.Peer
	nodes []*transportNode
}

// start starts n nodes and makes them peers of each other.
func (t *transportTest) start(n int) []*transportNode {
	t.Helper()
	for range n {
		t.add(peerID(len(t.nodes) + 1))
	}
	for _, node := range t.nodes {
		node.tr.SetPeers(t.peers)
	}
	return t.nodes
}

// add starts one more node without calling SetPeers on any node.
func (t *transportTest) add(id raft.PeerID) *transportNode {
	t.Helper()
	tr, address := t.open(t.T, id)
	node := &transportNode{id: id, address: address, tr: tr, changed: make(chan struct{})}
	t.Cleanup(func() { _ = tr.Close() })
	if err := tr.Start(node); err != nil {
		t.Fatalf("start %v: %v", id, err)
	}
	t.peers = append(t.peers, raft.Peer{ID: id, Address: address})
	t.nodes = append(t.nodes, node)
	return node
}

func peerID(n int) raft.PeerID {
	return raft.PeerID{Node: raft.NodeID(n), Incarnation: uint64(1000 + n)}
}

// transportNode is a raft.Handler that records all messages and hints.
type transportNode struct {
	id      raft.PeerID
	address string
	tr      raft.Transport

	// onReceive and onSnapshot, if not nil, are called by the Handler methods. They must be set
	// before anything is sent.
	onReceive  func([]raft.Message)
	onSnapshot func(ctx context.Context, header raft.SnapshotHeader, r io.Reader) error

	mu              sync.Mutex // guards the fields below
	changed         chan struct{}
	received        []raft.Message
	hints           []raft.Hint
	sawMixedSenders bool // a Receive call had messages from different peers
	activeCalls     int  // number of Handler calls in progress
}

func (n *transportNode) Receive(ms []raft.Message) {
	n.beginCall()
	defer n.endCall()
	if n.onReceive != nil {
		n.onReceive(ms)
	}
	n.update(func() {
		n.received = append(n.received, ms...)
		for _, m := range ms {
			n.sawMixedSenders = n.sawMixedSenders || m.From != ms[0].From
		}
	})
}

func (n *transportNode) ReceiveSnapshot(ctx context.Context, header raft.SnapshotHeader, r io.Reader) error {
	n.beginCall()
	defer n.endCall()
	if n.onSnapshot == nil {
		return errors.New("unexpected snapshot")
	}
	return n.onSnapshot(ctx, header, r)
}

func (n *transportNode) Hint(h raft.Hint) {
	n.beginCall()
	defer n.endCall()
	n.update(func() { n.hints = append(n.hints, h) })
}

func (n *transportNode) beginCall() { n.update(func() { n.activeCalls++ }) }
func (n *transportNode) endCall()   { n.update(func() { n.activeCalls-- }) }

func (n *transportNode) update(change func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	change()
	close(n.changed)
	n.changed = make(chan struct{})
}

// waitFor blocks until cond, which runs with n.mu held, returns true. Because delivery is best
// effort, it calls send periodically if send is not nil.
func (n *transportNode) waitFor(t *testing.T, desc string, send func(), cond func() bool) {
	t.Helper()
	deadline := time.NewTimer(waitTimeout)
	defer deadline.Stop()
	retry := time.NewTicker(100 * time.Millisecond)
	defer retry.Stop()
	if send != nil {
		send()
	}
	for {
		n.mu.Lock()
		ok, changed := cond(), n.changed
		n.mu.Unlock()
		if ok {
			return
		}
		select {
		case <-changed:
		case <-retry.C:
			if send != nil {
				send()
			}
		case <-deadline.C:
			t.Fatalf("node %v timed out waiting for %s", n.id, desc)
		}
	}
}

// hasReceived reports whether a message equal to m was received. The caller must hold n.mu.
func (n *transportNode) hasReceived(m raft.Message) bool {
	for _, r := range n.received {
		if reflect.DeepEqual(r, m) {
			return true
		}
	}
	return false
}

// connect waits until a message from a reaches b.
func connect(t *testing.T, a, b *transportNode) {
	t.Helper()
	m := raft.Message{From: a.id, To: b.id, Term: 1, Body: raft.TimeoutNow{}}
	b.waitFor(t, "the first message", func() { a.tr.Send([]raft.Message{m}) }, func() bool { return b.hasReceived(m) })
}
