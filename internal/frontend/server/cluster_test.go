package server_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/internal/test/frames"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// These IDs identify the cluster in every test.
var (
	clusterID     = wire.ID{0xc1}
	incarnationID = wire.ID{0xc2}
)

// testCluster is a cluster of real servers and lock tables. It replaces Raft with a shared log that
// commits entries immediately.
type testCluster struct {
	t     *testing.T
	net   *fakenet.Network
	nodes []*testNode
	start time.Time

	mu      sync.Mutex // guards the fields below
	changed chan struct{}
	entries [][]byte
	leader  int // index of the leader in nodes; -1 if there is none
	term    raft.Term
}

// testNode is a server together with a fake of the rest of its node. It implements [local.State],
// [local.Raft] and [local.Leader].
type testNode struct {
	cluster *testCluster
	index   int
	srv     *server.Server
	ctx     context.Context
	stop    func() error

	tableMu sync.RWMutex
	table   *locktable.Table
	replies []locktable.Reply // indexed by log index

	// The fields below are guarded by testCluster.mu.
	applied           raft.Index
	paused            bool          // no entries are applied
	skipReadWait      bool          // Read returns before its index is applied
	proposeErr        error         // error for all proposals
	blockCommits      bool          // proposals block until this is cleared
	ignoreKeepAlives  bool          // keepalives get no response
	growthErr         error         // returned by checkGrowth
	diskStall         time.Duration // returned by Status
	congested         bool          // returned by IsCongested
	keepAliveBatches  [][]session.KeepAlive
	disconnectReports [][]session.Ref
	proposals         [][]byte // commands that were submitted to this node
}

// newTestCluster starts n nodes, with the first as the leader.
func newTestCluster(t *testing.T, n int, options ...func(*server.Options)) *testCluster {
	t.Helper()
	return newTestClusterAt(t, locktable.MaxVersion, n, options...)
}

// newTestClusterAt is like newTestCluster, with the given cluster version.
func newTestClusterAt(t *testing.T, version uint64, n int, options ...func(*server.Options)) *testCluster {
	t.Helper()
	cluster := &testCluster{t: t, net: fakenet.New(), start: time.Now(), changed: make(chan struct{}), leader: -1}
	for i := range n {
		cluster.nodes = append(cluster.nodes, cluster.newNode(i, options))
	}
	cluster.propose(locktable.Encode(&locktable.Incarnate{Incarnation: incarnationID, Seed: 1000}))
	cluster.propose(locktable.Encode(&locktable.Upgrade{Term: 1, Version: version}))
	cluster.setLeader(0)
	return cluster
}

func (cluster *testCluster) newNode(i int, options []func(*server.Options)) *testNode {
	cluster.t.Helper()
	host := cluster.net.Host(fmt.Sprintf("n%d", i+1))
	l, err := host.Listen(nodeAddress(i))
	if err != nil {
		cluster.t.Fatal(err)
	}
	n := &testNode{cluster: cluster, index: i, table: locktable.NewTable(), replies: make([]locktable.Reply, 1)}
	o := server.Options{
		Listener: l,
		Dial:     host.Dial,
		Cluster:  func() ([16]byte, [16]byte) { return clusterID, incarnationID },
		Self: wire.Node{
			ID:      uint64(i + 1),
			Name:    fmt.Sprintf("n%d", i+1),
			Address: nodeAddress(i),
			Voter:   true,
		},
		PeerID:      peerID(i),
		BootID:      uint64(100 + i),
		Agent:       "test/1",
		State:       n,
		Raft:        n,
		LocalLeader: n,
		Nodes:       cluster.nodeList,
		CheckGrowth: n.checkGrowth,
	}
	for _, f := range options {
		f(&o)
	}
	if n.srv, err = server.New(o); err != nil {
		cluster.t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(cluster.t.Context()))
	n.ctx = ctx
	runErr := make(chan error, 1)
	go func() { runErr <- n.srv.Run(ctx) }()
	n.stop = sync.OnceValue(func() error { cancel(); return <-runErr })
	cluster.t.Cleanup(func() {
		if err := n.stop(); err != nil {
			cluster.t.Errorf("node %d: Run: %v", i+1, err)
		}
	})
	return n
}

func nodeAddress(i int) string { return fmt.Sprintf("n%d:7400", i+1) }

func peerID(i int) raft.PeerID { return raft.PeerID{Node: raft.NodeID(i + 1), Incarnation: 1} }

func (cluster *testCluster) nodeList() []wire.Node {
	var nodes []wire.Node
	for i := range max(len(cluster.nodes), 3) {
		nodes = append(nodes, wire.Node{
			ID: uint64(i + 1), Name: fmt.Sprintf("n%d", i+1), Address: nodeAddress(i), Voter: true,
		})
	}
	return nodes
}

// update calls f with mu held. It then wakes the callers of waitUntil, and applies pending entries
// on all nodes.
func (cluster *testCluster) update(f func()) {
	cluster.mu.Lock()
	f()
	close(cluster.changed)
	cluster.changed = make(chan struct{})
	cluster.mu.Unlock()
	for _, n := range cluster.nodes {
		n.catchUp()
	}
}

// withLock returns the result of calling f with the cluster's mutex held.
func withLock[T any](cluster *testCluster, f func() T) T {
	cluster.mu.Lock()
	defer cluster.mu.Unlock()
	return f()
}

// waitUntil blocks until cond returns true or ctx is done. It calls cond with mu held.
func (cluster *testCluster) waitUntil(ctx context.Context, cond func() bool) error {
	for {
		cluster.mu.Lock()
		ok, changed := cond(), cluster.changed
		cluster.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
}

// setLeader starts a new term with the given node as the leader. An index of -1 means no leader.
func (cluster *testCluster) setLeader(node int) {
	cluster.update(func() { cluster.leader = node; cluster.term++ })
	for i, n := range cluster.nodes {
		s := raft.SoftState{Role: raft.Follower, Term: cluster.term}
		if node >= 0 {
			s.Leader = peerID(node)
		}
		if i == node {
			s.Role = raft.Leader
		}
		n.srv.SetSoftState(s)
	}
}

func (cluster *testCluster) clock() time.Duration { return time.Since(cluster.start) }

// propose appends a command to the log.
func (cluster *testCluster) propose(data []byte) raft.Index {
	locktable.SetStamp(data, cluster.clock())
	var index raft.Index
	cluster.update(func() {
		cluster.entries = append(cluster.entries, data)
		index = raft.Index(len(cluster.entries))
	})
	return index
}

// catchUp applies the pending entries, unless the node is paused.
func (n *testNode) catchUp() {
	for {
		n.tableMu.Lock()
		n.cluster.mu.Lock()
		index := n.applied + 1
		if n.paused || int(index) > len(n.cluster.entries) {
			n.cluster.mu.Unlock()
			n.tableMu.Unlock()
			return
		}
		data := n.cluster.entries[index-1]
		n.cluster.mu.Unlock()
		applied, err := n.table.Apply(uint64(index), 1, data)
		if err != nil {
			n.cluster.t.Errorf("apply %d: %v", index, err)
		}
		n.replies = append(n.replies, applied.Reply)
		n.srv.Applied(replica.Applied{
			Time:    time.Now(),
			Index:   index,
			Term:    1,
			Data:    data,
			Effects: applied.Effects,
			Events:  applied.Events,
			Account: applied.Account,
			Table:   n.table,
		})
		n.cluster.mu.Lock()
		n.applied = index
		close(n.cluster.changed)
		n.cluster.changed = make(chan struct{})
		n.cluster.mu.Unlock()
		n.tableMu.Unlock()
	}
}

// installSnapshot replaces the node's state with a copy of another node's.
func (n *testNode) installSnapshot(src *testNode) {
	n.tableMu.Lock()
	src.tableMu.RLock()
	changes := src.table.All()
	loader, err := locktable.NewLoader(changes.Index, changes.Term, changes.Meta)
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	for _, r := range changes.Records {
		if err := loader.Add(r); err != nil {
			n.cluster.t.Fatal(err)
		}
	}
	n.table, err = loader.Done(changes.Hash, changes.Count)
	if err != nil {
		n.cluster.t.Fatal(err)
	}
	n.replies = append([]locktable.Reply(nil), src.replies...)
	src.tableMu.RUnlock()
	n.tableMu.Unlock()
	n.cluster.update(func() { n.applied = raft.Index(changes.Index) })
	n.srv.SnapshotInstalled()
}

func (n *testNode) View(f func(*locktable.Table)) {
	n.tableMu.RLock()
	defer n.tableMu.RUnlock()
	f(n.table)
}

func (n *testNode) AppliedIndex() raft.Index {
	return withLock(n.cluster, func() raft.Index { return n.applied })
}

func (n *testNode) IsCongested() bool {
	return withLock(n.cluster, func() bool { return n.congested })
}

func (n *testNode) Wait(ctx context.Context, index raft.Index) error {
	return n.cluster.waitUntil(ctx, func() bool { return n.applied >= index })
}

func (n *testNode) Read(ctx context.Context) (raft.Index, error) {
	if err := n.cluster.waitUntil(ctx, func() bool { return n.cluster.leader >= 0 }); err != nil {
		return 0, err
	}
	index := withLock(n.cluster, func() raft.Index { return raft.Index(len(n.cluster.entries)) })
	if withLock(n.cluster, func() bool { return n.skipReadWait }) {
		return index, nil
	}
	return index, n.Wait(ctx, index)
}

func (n *testNode) Status(context.Context) (raft.Status, raft.Index, error) {
	n.cluster.mu.Lock()
	defer n.cluster.mu.Unlock()
	s := raft.Status{ID: peerID(n.index), Term: n.cluster.term, Commit: raft.Index(len(n.cluster.entries))}
	s.DiskStall = n.diskStall
	if n.cluster.leader == n.index {
		s.Role = raft.Leader
	}
	if n.cluster.leader >= 0 {
		s.Leader = peerID(n.cluster.leader)
	}
	return s, n.applied, nil
}

func (n *testNode) isLeader() bool {
	return withLock(n.cluster, func() bool { return n.cluster.leader == n.index })
}

func (n *testNode) Clock() (time.Duration, bool) { return n.cluster.clock(), n.isLeader() }

func (n *testNode) Now() (leader.Time, bool) {
	status, _, _ := n.Status(context.Background())
	return leader.Time{Term: status.Term, Clock: n.cluster.clock()}, n.isLeader()
}

func (*testNode) AwaitKey(context.Context, string) error { return nil }

func (n *testNode) checkGrowth([]byte) error {
	return withLock(n.cluster, func() error { return n.growthErr })
}

func (n *testNode) Submit(p *leader.Proposal) error {
	if !n.isLeader() {
		return &raft.NotLeaderError{}
	}
	n.cluster.update(func() { n.proposals = append(n.proposals, p.Data) })
	p.Stamped = time.Now()
	go func() { p.Proposed(n.commit(p.Data)) }()
	return nil
}

// commit appends a command to the log and waits until this node has applied it, or has stopped.
func (n *testNode) commit(data []byte) (raft.Result, error) {
	if err := withLock(n.cluster, func() error { return n.proposeErr }); err != nil {
		return raft.Result{}, err
	}
	if err := n.cluster.waitUntil(n.ctx, func() bool { return !n.blockCommits }); err != nil {
		return raft.Result{}, fmt.Errorf("%w: %w", raft.ErrUnknown, err)
	}
	proposed := time.Now()
	index := n.cluster.propose(data)
	if err := n.Wait(n.ctx, index); err != nil {
		return raft.Result{}, fmt.Errorf("%w: %w", raft.ErrUnknown, err)
	}
	n.tableMu.RLock()
	defer n.tableMu.RUnlock()
	outcome := &replica.Outcome{Reply: n.replies[index], Started: proposed, Ended: time.Now()}
	return raft.Result{At: raft.Position{Index: index, Term: 1}, Value: outcome}, nil
}

// KeepAlive records the keepalives and confirms them immediately, unless ignoreKeepAlives is set.
func (n *testNode) KeepAlive(kas []session.KeepAlive) {
	if !n.isLeader() {
		return
	}
	n.cluster.update(func() { n.keepAliveBatches = append(n.keepAliveBatches, kas) })
	if !withLock(n.cluster, func() bool { return n.ignoreKeepAlives }) {
		go n.confirmKeepAlives(kas)
	}
}

// confirmKeepAlives responds to keepalives with the end of the log as the read index.
func (n *testNode) confirmKeepAlives(kas []session.KeepAlive) {
	index := withLock(n.cluster, func() int { return len(n.cluster.entries) })
	responses := make([]session.Response, len(kas))
	n.View(func(t *locktable.Table) {
		for i, ka := range kas {
			responses[i] = session.Response{KeepAlive: ka, Verdict: session.Renewed, ReadIndex: uint64(index)}
			if _, _, ok := t.Session(ka.Life); !ok {
				responses[i].Verdict = session.Unknown
			}
		}
	})
	n.srv.DeliverKeepAlives(n.cluster.clock(), responses)
}

func (n *testNode) Disconnected(_ uint64, refs []session.Ref) {
	n.cluster.update(func() { n.disconnectReports = append(n.disconnectReports, refs) })
}

// testClient is the client's side of a connection.
type testClient struct {
	t      *testing.T
	conn   net.Conn
	in     *wire.Reader
	out    *frames.Writer
	lastID uint64 // ID of the last request
}

// dial connects to a node without sending a Hello.
func (cluster *testCluster) dial(node int) *testClient {
	cluster.t.Helper()
	conn, err := cluster.net.Host("client").Dial(cluster.t.Context(), nodeAddress(node))
	if err != nil {
		cluster.t.Fatal(err)
	}
	cluster.t.Cleanup(func() { _ = conn.Close() })
	return &testClient{
		t:    cluster.t,
		conn: conn,
		in:   wire.NewReader(conn, wire.MaxFrameSize),
		out:  frames.NewWriter(conn),
	}
}

// connect connects to a node and completes the handshake.
func (cluster *testCluster) connect(node int) *testClient {
	cluster.t.Helper()
	c := cluster.dial(node)
	c.send(newHello())
	expect[*wire.Welcome](c)
	return c
}

func newHello() *wire.Hello {
	return &wire.Hello{Magic: wire.Magic, MinVersion: 1, MaxVersion: 1, Role: wire.RoleClient, Agent: "test/1"}
}

func (c *testClient) send(ms ...wire.Message) {
	c.t.Helper()
	for _, m := range ms {
		if err := c.out.Write(m); err != nil {
			c.t.Fatalf("write %s: %v", m.Type(), err)
		}
	}
	if err := c.out.Flush(); err != nil {
		c.t.Fatalf("flush: %v", err)
	}
}

// sendRaw writes b to the connection unchanged.
func (c *testClient) sendRaw(b []byte) {
	c.t.Helper()
	if _, err := c.conn.Write(b); err != nil {
		c.t.Fatalf("write: %v", err)
	}
}

// read returns the next message, or nil if the connection is closed.
func (c *testClient) read() wire.Message {
	c.t.Helper()
	if err := c.conn.SetReadDeadline(time.Now().Add(time.Minute)); err != nil {
		c.t.Fatal(err)
	}
	m, err := c.in.Read()
	switch {
	case err == nil:
		return m
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF), errors.Is(err, net.ErrClosed):
		return nil
	case errors.Is(err, os.ErrDeadlineExceeded):
		c.t.Fatal("timed out waiting for a message")
	}
	return nil // connection reset
}

// expectNoMessage fails the test if a message arrives within d.
func (c *testClient) expectNoMessage(d time.Duration) {
	c.t.Helper()
	if err := c.conn.SetReadDeadline(time.Now().Add(d)); err != nil {
		c.t.Fatal(err)
	}
	if m, err := c.in.Read(); !errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("got %+v, %v; want no message", m, err)
	}
}

// expect returns the next message, which must have type M. It skips advisory events.
func expect[M wire.Message](c *testClient) M {
	c.t.Helper()
	for {
		m := c.read()
		if got, ok := m.(M); ok {
			return got
		}
		if m == nil || (m.Type() != wire.TypeNodes && m.Type() != wire.TypeThrottle) {
			var want M
			c.t.Fatalf("got %T %+v, want %T", m, m, want)
		}
	}
}

// expectGoodbye checks that the server closes the connection with the given code.
func (c *testClient) expectGoodbye(code wire.Code) {
	c.t.Helper()
	if g := expect[*wire.Goodbye](c); g.Code != code || g.Text == "" {
		c.t.Fatalf("got Goodbye %v %q, want %v", g.Code, g.Text, code)
	}
	if m := c.read(); m != nil {
		c.t.Fatalf("got %T after Goodbye, want the connection to close", m)
	}
}

// expectReply returns the outcome of the last request.
func (c *testClient) expectReply() wire.Outcome {
	c.t.Helper()
	r := expect[*wire.Reply](c)
	if r.ID != c.lastID {
		c.t.Fatalf("got reply to request %d, want %d", r.ID, c.lastID)
	}
	return r.Outcome
}

// expectFailure returns the failure of the last request.
func (c *testClient) expectFailure() *wire.Failure {
	c.t.Helper()
	f := expect[*wire.Failure](c)
	if f.ID != c.lastID {
		c.t.Fatalf("got failure of request %d, want %d", f.ID, c.lastID)
	}
	return f
}

func (c *testClient) nextID() uint64 { c.lastID++; return c.lastID }

// openSession opens a session with a TTL of 15 seconds.
func (c *testClient) openSession(id byte) wire.Ref {
	c.t.Helper()
	return c.openSessionWith(id, 15*time.Second, 0)
}

func (c *testClient) openSessionWith(id byte, ttl, grace time.Duration) wire.Ref {
	c.t.Helper()
	c.send(&wire.Open{ID: c.nextID(), Session: wire.ID{id}, TTL: ttl, Grace: grace})
	r := expect[*wire.Reply](c)
	if r.Outcome.Code != wire.OK || r.ID != c.lastID {
		c.t.Fatalf("Open: got %+v, want OK", r)
	}
	return wire.Ref{ID: wire.ID{id}, Index: r.Index}
}

func (c *testClient) newAcquire(ref wire.Ref, seq uint64, wait time.Duration, names ...string) *wire.Acquire {
	return &wire.Acquire{
		ID:      c.nextID(),
		Request: wire.Request{Session: ref, Seq: seq},
		Names:   names,
		Mode:    locktypes.Exclusive,
		Wait:    wait,
		Owner:   seq,
	}
}

func (c *testClient) newRelease(ref wire.Ref, seq uint64, name string, token uint64) *wire.Release {
	return &wire.Release{ID: c.nextID(), Request: wire.Request{Session: ref, Seq: seq}, Name: name, Token: token}
}

// call sends a request, checks the code of its reply, and returns the outcome.
func (c *testClient) call(m wire.Message, code wire.Code) wire.Outcome {
	c.t.Helper()
	c.send(m)
	o := c.expectReply()
	if o.Code != code {
		c.t.Fatalf("%s: got %v, want %v", m.Type(), o.Code, code)
	}
	return o
}

// expireSessions ends sessions in the same way as the leader does when their TTL elapses.
func (cluster *testCluster) expireSessions(refs ...wire.Ref) {
	for len(refs) > 0 {
		n := min(len(refs), locktable.MaxExpireSessions)
		cmd := &locktable.Expire{Term: 1}
		for _, ref := range refs[:n] {
			cmd.Lives = append(cmd.Lives, session.Ref{ID: ref.ID, Index: ref.Index})
		}
		cluster.propose(locktable.Encode(cmd))
		refs = refs[n:]
	}
}
