package rafttest

import (
	"bytes"
	"fmt"
	"runtime"
	"time"

	"github.com/lockd/lockd/raft"
)

func testAllMessageTypes(t *transportTest) {
	nodes := t.start(2)
	a, b := nodes[0], nodes[1]
	entries := []raft.Entry{
		raft.NewEntry(raft.Position{Index: 8, Term: 3}, raft.KindNoop, nil),
		raft.NewEntry(raft.Position{Index: 9, Term: 4}, raft.KindCommand, []byte("a command")),
		raft.NewEntry(raft.Position{Index: 10, Term: 4}, raft.KindCommand, bytes.Repeat([]byte{7}, raft.MaxDataBytes)),
	}
	bodies := []raft.Body{
		raft.Append{Session: 1, Prev: raft.Position{Index: 7, Term: 3}, Commit: 5},
		raft.Append{Session: 1, Prev: raft.Position{Index: 7, Term: 3}, Entries: entries, Commit: 5},
		raft.AppendReply{Session: 1, OK: true, Match: 9},
		raft.AppendReply{Session: 1, Prev: 8, Hint: raft.Position{Index: 6, Term: 2}, Stateless: true},
		raft.Heartbeat{Commit: 5, Round: 6},
		raft.HeartbeatReply{Round: 6},
		raft.HeartbeatReply{Round: 6, Stateless: true},
		raft.Vote{Pre: true, Last: raft.Position{Index: 7, Term: 3}},
		raft.Vote{Transfer: true},
		raft.VoteReply{Pre: true},
		raft.VoteReply{Granted: true},
		raft.TimeoutNow{},
		raft.ReadIndex{Read: 9},
		raft.ReadIndexReply{Read: 9, OK: true, Index: 5},
	}
	for _, pair := range [][2]*transportNode{{a, b}, {b, a}} {
		from, to := pair[0], pair[1]
		for _, body := range bodies {
			m := raft.Message{From: from.id, To: to.id, Term: 4, Body: body}
			to.waitFor(t.T, fmt.Sprintf("%T from %v", body, from.id),
				func() { from.tr.Send([]raft.Message{m}) }, func() bool { return to.hasReceived(m) })
		}
	}
}

func testSendDoesNotRetainSlice(t *transportTest) {
	nodes := t.start(2)
	a, b := nodes[0], nodes[1]
	connect(t.T, a, b)
	const rounds = 100
	ms := make([]raft.Message, 1)
	for i := range rounds {
		ms[0] = raft.Message{From: a.id, To: b.id, Term: 2, Body: raft.Heartbeat{Round: uint64(i)}}
		a.tr.Send(ms)
		ms[0] = raft.Message{From: a.id, To: b.id, Term: 666, Body: raft.TimeoutNow{}}
	}
	last := raft.Message{From: a.id, To: b.id, Term: 2, Body: raft.Heartbeat{Round: rounds}}
	b.waitFor(t.T, "the last message", func() { a.tr.Send([]raft.Message{last}) },
		func() bool { return b.hasReceived(last) })
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, m := range b.received {
		if m.Term == 666 {
			t.Fatal("Send retained the slice: received a message that was stored in it after Send returned")
		}
	}
}

func testBatchHasOneSender(t *transportTest) {
	nodes := t.start(3)
	for _, to := range nodes {
		for _, from := range nodes {
			if from != to {
				connect(t.T, from, to)
			}
		}
	}
	for round := range uint64(50) {
		for _, from := range nodes {
			var ms []raft.Message
			for _, to := range nodes {
				if from != to {
					ms = append(ms, raft.Message{From: from.id, To: to.id, Term: 3, Body: raft.Heartbeat{Round: round}})
				}
			}
			from.tr.Send(ms)
		}
	}
	for _, to := range nodes {
		for _, from := range nodes {
			if from == to {
				continue
			}
			last := raft.Message{From: from.id, To: to.id, Term: 3, Body: raft.HeartbeatReply{Round: 50}}
			to.waitFor(t.T, "the last message", func() { from.tr.Send([]raft.Message{last}) },
				func() bool { return to.hasReceived(last) })
		}
		to.mu.Lock()
		if to.sawMixedSenders {
			t.Errorf("node %v got messages from different peers in one Receive call", to.id)
		}
		for _, m := range to.received {
			if m.To != to.id {
				t.Errorf("node %v received a message addressed to %v", to.id, m.To)
			}
		}
		to.mu.Unlock()
	}
}

// testSendNeverBlocks sends to a blocked peer, a closed peer and an unknown peer.
func testSendNeverBlocks(t *transportTest) {
	a, b := t.add(peerID(1)), t.add(peerID(2))
	release := make(chan struct{})
	blocked := make(chan struct{}, 1)
	b.onReceive = func(ms []raft.Message) {
		if ms[0].Term > 1 {
			select {
			case blocked <- struct{}{}:
			default:
			}
			<-release
		}
	}
	tr, address := t.open(t.T, peerID(3))
	if err := tr.Close(); err != nil {
		t.Fatal(err)
	}
	a.tr.SetPeers(append(t.peers, raft.Peer{ID: peerID(3), Address: address}))
	connect(t.T, a, b)
	a.tr.Send([]raft.Message{{From: a.id, To: b.id, Term: 2, Body: raft.TimeoutNow{}}})
	<-blocked
	data := make([]byte, 64<<10)
	sent := make(chan struct{})
	go func() {
		defer close(sent)
		for i := range raft.Index(5000) {
			e := raft.NewEntry(raft.Position{Index: i + 1, Term: 2}, raft.KindCommand, data)
			for _, to := range []raft.PeerID{b.id, peerID(3), peerID(4)} {
				a.tr.Send([]raft.Message{
					{
						From: a.id,
						To:   to,
						Term: 2,
						Body: raft.Append{Prev: raft.Position{Index: i, Term: 2}, Entries: []raft.Entry{e}},
					},
					{From: a.id, To: to, Term: 2, Body: raft.Heartbeat{Round: uint64(i)}},
				})
			}
		}
	}()
	select {
	case <-sent:
	case <-time.After(waitTimeout):
		t.Error("Send blocked on a peer that is not reading")
	}
	close(release)
	<-sent
}

func testUrgentOvertakesLogTraffic(t *transportTest) {
	a, b := t.add(peerID(1)), t.add(peerID(2))
	release := make(chan struct{})
	blocked := make(chan struct{}, 1)
	b.onReceive = func(ms []raft.Message) {
		if ms[0].Term == 2 {
			select {
			case blocked <- struct{}{}:
			default:
			}
			<-release
		}
	}
	a.tr.SetPeers(t.peers)
	connect(t.T, a, b)
	a.tr.Send([]raft.Message{{From: a.id, To: b.id, Term: 2, Body: raft.TimeoutNow{}}})
	<-blocked
	const appends = 48 // 1 MiB each, enough to fill all socket buffers
	data := make([]byte, raft.MaxDataBytes)
	for i := range raft.Index(appends) {
		e := raft.NewEntry(raft.Position{Index: i + 1, Term: 2}, raft.KindCommand, data)
		body := raft.Append{Prev: raft.Position{Index: i, Term: min(raft.Term(i), 2)}, Entries: []raft.Entry{e}}
		a.tr.Send([]raft.Message{{From: a.id, To: b.id, Term: 3, Body: body}})
	}
	vote := raft.Message{From: a.id, To: b.id, Term: 3, Body: raft.Vote{Pre: true}}
	a.tr.Send([]raft.Message{vote})
	close(release)
	last := raft.Message{From: a.id, To: b.id, Term: 3, Body: raft.AppendReply{Match: 1}}
	b.waitFor(t.T, "the last log message", func() { a.tr.Send([]raft.Message{last}) },
		func() bool { return b.hasReceived(last) })
	b.mu.Lock()
	defer b.mu.Unlock()
	sawVote, overtaken := false, 0
	for _, m := range b.received {
		switch m.Body.(type) {
		case raft.Vote:
			sawVote = true
		case raft.Append:
			if sawVote {
				overtaken++
			}
		}
	}
	if !sawVote {
		t.Error("Vote was dropped because of log traffic")
	}
	if overtaken == 0 {
		t.Error("Vote arrived after all Appends, want it to overtake some")
	}
}

func testRemovedPeer(t *transportTest) {
	nodes := t.start(3)
	a := nodes[0]
	b := nodes[1]
	c := nodes[2]
	for _, to := range []*transportNode{b, c} {
		connect(t.T, a, to)
	}
	// Wait for node b to connect to node a before removing b. If that dial completed after the
	// removal, a would treat b as a connected, unlisted peer and deliver messages to it.
	connect(t.T, b, a)
	b.tr.SetPeers(nil)
	a.tr.SetPeers([]raft.Peer{{ID: c.id, Address: c.address}})
	// Send messages to b while it is removed, and then add it again. Once a new message reaches b,
	// any earlier one would have arrived too.
	msgWhileRemoved := raft.Message{From: a.id, To: b.id, Term: 9, Body: raft.TimeoutNow{}}
	for i := range uint64(20) {
		a.tr.Send([]raft.Message{msgWhileRemoved})
		m := raft.Message{From: a.id, To: c.id, Term: 2, Body: raft.Heartbeat{Round: i}}
		c.waitFor(t.T, "a message to the remaining peer", func() { a.tr.Send([]raft.Message{m}) },
			func() bool { return c.hasReceived(m) })
	}
	a.tr.SetPeers(t.peers)
	msgAfterReadd := raft.Message{From: a.id, To: b.id, Term: 10, Body: raft.TimeoutNow{}}
	b.waitFor(t.T, "a message after being added again", func() { a.tr.Send([]raft.Message{msgAfterReadd}) },
		func() bool { return b.hasReceived(msgAfterReadd) })
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.hasReceived(msgWhileRemoved) {
		t.Error("removed peer received a message")
	}
}

// testUnlistedPeer checks that a node without a configuration can reply to the leader that is
// sending it one.
func testUnlistedPeer(t *transportTest) {
	a, b := t.add(peerID(1)), t.add(peerID(2))
	a.tr.SetPeers(t.peers)
	connect(t.T, a, b)
	m := raft.Message{From: b.id, To: a.id, Term: 2, Body: raft.AppendReply{Session: 3}}
	a.waitFor(t.T, "a reply from a node without peers", func() { b.tr.Send([]raft.Message{m}) },
		func() bool { return a.hasReceived(m) })
}

func testHints(t *transportTest) {
	// Node a is closed. Node b only sends to a, and node c only receives from a, so the test checks
	// that both an outbound and an inbound connection produce a hint. No peer is removed
	// beforehand, because closing its connection would produce a hint too.
	a := t.add(peerID(1))
	b := t.add(peerID(2))
	c := t.add(peerID(3))
	b.tr.SetPeers([]raft.Peer{{ID: a.id, Address: a.address}})
	a.tr.SetPeers([]raft.Peer{{ID: c.id, Address: c.address}})
	connect(t.T, a, c)
	connect(t.T, b, a)
	if err := a.tr.Close(); err != nil {
		t.Fatal(err)
	}
	for _, node := range []*transportNode{b, c} {
		node.waitFor(t.T, "a hint", nil, func() bool {
			for _, h := range node.hints {
				if h.Peer == a.id && h.Reason != "" {
					return true
				}
			}
			return false
		})
	}
	for _, node := range t.nodes {
		node.mu.Lock()
		for _, h := range node.hints {
			if h.Peer != a.id && node != a {
				t.Errorf("node %v got a hint about a running peer: %v", node.id, h)
			}
		}
		node.mu.Unlock()
	}
}

func testRestart(t *transportTest) {
	nodes := t.start(2)
	a, b := nodes[0], nodes[1]
	connect(t.T, a, b)
	connect(t.T, b, a)
	if err := b.tr.Close(); err != nil {
		t.Fatal(err)
	}
	restarted := t.add(b.id)
	peers := []raft.Peer{{ID: a.id, Address: a.address}, {ID: b.id, Address: restarted.address}}
	restarted.tr.SetPeers(peers)
	a.tr.SetPeers(peers)
	connect(t.T, a, restarted)
	m := raft.Message{From: b.id, To: a.id, Term: 7, Body: raft.TimeoutNow{}}
	a.waitFor(t.T, "a message from the restarted peer", func() { restarted.tr.Send([]raft.Message{m}) },
		func() bool { return a.hasReceived(m) })
}

func testCloseWaitsForHandler(t *transportTest) {
	a, b := t.add(peerID(1)), t.add(peerID(2))
	blocked, release := make(chan struct{}), make(chan struct{})
	b.onReceive = func(ms []raft.Message) {
		if ms[0].Term == 2 {
			close(blocked)
			<-release
		}
	}
	started, result := observeSnapshot(b)
	a.tr.SetPeers(t.peers)
	connect(t.T, a, b)
	go func() { _ = a.tr.SendSnapshot(t.Context(), snapshotHeader(a, b, t.peers), infiniteReader{}) }()
	<-started
	a.tr.Send([]raft.Message{{From: a.id, To: b.id, Term: 2, Body: raft.TimeoutNow{}}})
	<-blocked
	closed := make(chan error, 1)
	go func() { closed <- b.tr.Close() }()
	if err := waitForResult(t.T, "ReceiveSnapshot to return", result); err == nil {
		t.Error("receiver read a truncated snapshot without an error")
	}
	for range 1000 {
		runtime.Gosched()
	}
	if len(closed) > 0 {
		t.Error("Close returned during a Handler call")
	}
	close(release)
	if err := waitForResult(t.T, "Close to return", closed); err != nil {
		t.Errorf("Close: %v", err)
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.activeCalls > 0 {
		t.Errorf("got %d active Handler calls after Close, want 0", b.activeCalls)
	}
	if err := b.tr.Close(); err != nil {
		t.Errorf("second Close: %v", err)
	}
}
