package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/frontend/server/admission"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// Timeouts of the client port. They have the same values as in the real server.
const (
	leaderTimeout  = 2 * time.Second       // maximum time that a request waits for a leader
	retryInterval  = 10 * time.Millisecond // delay before a waiting command is dispatched again
	forwardTimeout = time.Second           // maximum wait for the leader's response
)

// clientPort models internal/frontend/server, the part of a node that serves clients and forwards
// their commands to the leader. Its state is lost when the node's process exits.
type clientPort struct {
	clients        []*clientConn
	byConn         map[*conn]*clientConn
	subscribers    map[session.ID][]*clientConn // connections that receive a session's events
	pending        map[uint64]*command          // forwarded commands, by ID
	lastForwardID  uint64
	waiting        []*command // commands that are waiting for a leader
	retryScheduled bool       // a retry timer is pending
	admission      *admission.Controller[connID]
	peerConns      map[connID]bool // admitted connections from other nodes
	keepAliveBatcher
}

// clientConn is the server's state for one client connection.
type clientConn struct {
	*conn
	// sessions lists the sessions used on this connection. Index is zero until it is known.
	sessions []session.Ref
}

// command is a lock table command in flight, together with the destination of its result.
type command struct {
	id      uint64
	client  *clientConn // set if a local client sent the command
	msg     any
	from    *origin // set if another node forwarded the command
	data    []byte
	arrived time.Duration
}

// origin identifies a forwarded command or digest on the node that sent it.
type origin struct {
	nodeIndex, boot int
	id              uint64
}

// Messages that carry commands and their results.
type (
	clientMessage struct {
		conn *conn
		msg  any
	}
	forwardRequest struct {
		from origin
		data []byte
	}
	forwardResponse struct {
		boot int // boot number of the forwarding node
		id   uint64
		commandResult
	}
)

// commandResult is the outcome of a command.
type commandResult struct {
	reply locktable.Reply
	clock time.Duration
	retry bool // the command had no effect, or its outcome is unknown
}

func newClientPort(n *server) clientPort {
	return clientPort{
		admission: admission.NewController[connID](maxClients), peerConns: map[connID]bool{},
		byConn: map[*conn]*clientConn{}, subscribers: map[session.ID][]*clientConn{}, pending: map[uint64]*command{},
		keepAliveBatcher: keepAliveBatcher{batches: map[uint64]*batch{}, lastFlush: n.now - digestInterval},
	}
}

// handleClientMessage processes a message from a client. A nil message means that the connection
// has closed.
func (n *server) handleClientMessage(m clientMessage) {
	c := n.byConn[m.conn]
	if c == nil {
		return // the connection is closed or predates a restart
	}
	switch msg := m.msg.(type) {
	case nil:
		n.handleDisconnect(c)
	case clientcore.KeepAlive:
		n.subscribe(c, sessionRef(msg.Ref))
		n.queueKeepAlive(c, msg)
	case clientcore.OpenRequest:
		n.subscribe(c, session.Ref{ID: msg.ID})
		n.submit(c, msg, &locktable.Open{ID: msg.ID, TTL: msg.TTL, Grace: msg.Grace})
	case clientcore.CloseRequest:
		n.subscribe(c, sessionRef(msg.Ref))
		n.submit(c, msg, &locktable.Close{Session: sessionRef(msg.Ref)})
	case clientcore.Request:
		n.subscribe(c, sessionRef(msg.Ref))
		n.submit(c, msg, commandOf(msg))
	case *sessionlessRequest:
		n.handleSessionless(c, msg)
	}
}

// handleSessionless serves a request that does not belong to a session.
func (n *server) handleSessionless(c *clientConn, m *sessionlessRequest) {
	if m.command != nil {
		n.submit(c, m, m.command)
		return
	}
	n.node.Read(func(req *raft.Request) {
		err := req.Err
		n.receive(func() {
			if err != nil {
				c.sendToClient(&sessionlessResponse{number: m.number, retry: true})
				return
			}
			resp := &sessionlessResponse{number: m.number}
			n.replica.View(func(t *locktable.Table) {
				resp.index, _ = t.Index()
				for _, token := range m.tokens {
					resp.checks = append(resp.checks, t.CheckToken(token.name, token.token))
				}
			})
			c.sendToClient(resp)
		})
	})
}

// subscribe registers c for the events of a session. It must be called before the session's command
// is submitted, so that no event is missed.
func (n *server) subscribe(c *clientConn, ref session.Ref) {
	for i := range c.sessions {
		if c.sessions[i].ID == ref.ID {
			if ref.Index != 0 {
				c.sessions[i] = ref
			}
			return
		}
	}
	c.sessions = append(c.sessions, ref)
	n.subscribers[ref.ID] = append(n.subscribers[ref.ID], c)
	n.sendRevocations(c, ref.ID)
}

// submit encodes and dispatches a client's command. The client must retry if the cluster version
// does not support the command yet.
func (n *server) submit(c *clientConn, msg any, cmd locktable.Command) {
	supported := n.downgrade(cmd)
	encoded := &command{client: c, msg: msg, data: locktable.Encode(cmd), arrived: n.now}
	if !supported {
		n.finish(encoded, commandResult{retry: true})
		return
	}
	n.dispatch(encoded)
}

// dispatch proposes cmd if this node is the leader, and otherwise forwards it to the leader once.
// If there is no leader, cmd is queued.
func (n *server) dispatch(cmd *command) {
	leader := int(n.softState.Leader.Node) - 1
	switch {
	case n.core != nil:
		n.propose(cmd)
	case n.softState.Role == raft.Leader || n.softState.Leader.IsZero() || leader == n.nodeIndex:
		n.waiting = append(n.waiting, cmd)
		n.scheduleRetry()
	default:
		n.lastForwardID++
		cmd.id = n.lastForwardID
		n.pending[cmd.id] = cmd
		n.hit("command forwarded")
		n.send(leader, forwardRequest{origin{n.nodeIndex, n.boot, cmd.id}, cmd.data})
		n.node.After(forwardTimeout, "forward timeout", func() {
			if n.pending[cmd.id] == cmd {
				delete(n.pending, cmd.id)
				n.hit("forwarded command timed out")
				n.finish(cmd, commandResult{retry: true})
			}
		})
	}
}

// scheduleRetry arranges for the waiting commands to be dispatched after retryInterval.
func (n *server) scheduleRetry() {
	if n.retryScheduled {
		return
	}
	n.retryScheduled = true
	n.node.After(retryInterval, "retry waiting commands", func() {
		n.retryScheduled = false
		n.retryWaiting()
	})
}

// retryWaiting dispatches the commands that are waiting for a leader and fails those that have
// waited longer than leaderTimeout. It also retries the deferred proposals.
func (n *server) retryWaiting() {
	waiting := n.waiting
	n.waiting = nil
	for _, cmd := range waiting {
		if n.now-cmd.arrived >= leaderTimeout {
			n.hit("no leader")
			n.finish(cmd, commandResult{retry: true})
		} else {
			n.dispatch(cmd)
		}
	}
	deferred := n.deferred
	n.deferred = nil
	for _, cmd := range deferred {
		n.propose(cmd)
	}
}

// startServing resumes the commands that were deferred until the leader applied the first entry of
// its term.
func (n *server) startServing() { n.retryWaiting() }

// handleForwardRequest proposes a command from another node. The command is never forwarded a
// second time.
func (n *server) handleForwardRequest(m forwardRequest) {
	n.propose(&command{from: &m.from, data: slices.Clone(m.data), arrived: n.now})
}

// propose stamps cmd with the cluster time and proposes it to Raft. The proposal is valid only in
// the term in which it was stamped.
func (n *server) propose(cmd *command) {
	core := n.core
	switch {
	case core == nil:
		n.handleNotLeader(cmd)
		return
	case !core.Serving():
		n.deferred = append(n.deferred, cmd)
		return
	}
	now := n.node.Clock()
	stamp, isBreak := core.Stamp(now), locktable.IsGracefulBreak(cmd.data)
	if isBreak {
		if err := core.AdmitBreak(now); err != nil {
			n.finish(cmd, commandResult{retry: true})
			return
		}
	}
	n.node.After(n.between(0, n.config.maxProposeDelay), "proposal", func() {
		locktable.SetStamp(cmd.data, stamp)
		n.node.Propose(raft.Proposal{Term: core.Term(), Data: cmd.data}, func(req *raft.Request) {
			if isBreak {
				core.BreakDecided(now)
			}
			n.onProposalDone(cmd, req)
		})
	})
}

// onProposalDone passes the result of a Raft proposal to the server loop.
func (n *server) onProposalDone(cmd *command, req *raft.Request) {
	var result commandResult
	if outcome, ok := req.Result.(*replica.Outcome); req.Err == nil && ok {
		result.reply = outcome.Reply
		result.clock = n.clusterTime()
	} else {
		result.retry = true
	}
	err := req.Err
	n.receive(func() {
		if result.retry && cmd.client != nil && isNotLeader(err) {
			n.handleNotLeader(cmd)
		} else {
			n.finish(cmd, result)
		}
	})
}

// isNotLeader reports whether err means that a command was rejected because the node is not, or is
// no longer, the leader.
func isNotLeader(err error) bool {
	var notLeader *raft.NotLeaderError
	return !errors.Is(err, raft.ErrUnknown) && (errors.As(err, &notLeader) || errors.Is(err, raft.ErrTermMismatch) ||
		errors.Is(err, raft.ErrTransferring) || errors.Is(err, raft.ErrNoState))
}

// handleNotLeader queues a local client's command until there is a leader. A forwarded command is
// instead returned to its sender with a request to retry.
func (n *server) handleNotLeader(cmd *command) {
	if cmd.client == nil {
		n.finish(cmd, commandResult{retry: true})
		return
	}
	n.waiting = append(n.waiting, cmd)
	n.scheduleRetry()
}

var errDeposed = errors.New("sim: node is no longer the leader of this term")

// clusterTime returns the current cluster time on a serving leader, and the last applied cluster
// time on any other node.
func (n *server) clusterTime() (clock time.Duration) {
	if n.core != nil && n.core.Serving() {
		return n.core.Stamp(n.node.Clock())
	}
	n.replica.View(func(t *locktable.Table) { clock = t.Clock() })
	return clock
}

// finish sends the result of cmd to the local client or to the node that forwarded it.
func (n *server) finish(cmd *command, result commandResult) {
	if cmd.from != nil {
		n.send(cmd.from.nodeIndex, forwardResponse{boot: cmd.from.boot, id: cmd.from.id, commandResult: result})
		return
	}
	n.respond(cmd, result)
}

// handleForwardResponse relays the leader's response to the client that sent the command.
func (n *server) handleForwardResponse(m forwardResponse) {
	cmd := n.pending[m.id]
	if cmd == nil || m.boot != n.boot {
		return
	}
	delete(n.pending, m.id)
	n.respond(cmd, m.commandResult)
}

// respond sends the result of cmd to its local client.
func (n *server) respond(cmd *command, result commandResult) {
	c := cmd.client
	switch msg := cmd.msg.(type) {
	case clientcore.OpenRequest:
		resp := clientcore.OpenResponse{ID: msg.ID, Code: clientcore.Retry}
		if !result.retry {
			resp = clientcore.OpenResponse{
				ID:          msg.ID,
				Code:        clientcore.Done,
				Index:       result.reply.Index,
				ClusterTime: result.clock,
			}
			n.subscribe(c, session.Ref{ID: msg.ID, Index: result.reply.Index})
		}
		c.sendToClient(resp)
	case clientcore.CloseRequest:
		if !result.retry {
			c.sendToClient(clientcore.CloseResponse{Ref: msg.Ref})
		}
	case clientcore.Request:
		if result.retry {
			c.sendToClient(clientcore.Response{Ref: msg.Ref, Seq: msg.Seq, Code: clientcore.Retry})
			return
		}
		n.simulation.responses++
		n.oracle.checkResponse(sessionRef(msg.Ref), msg.Seq, result.reply)
		resp := n.toResponse(sessionRef(msg.Ref), msg.Seq, result.reply)
		resp.ClusterTime = result.clock
		c.sendToClient(resp)
	case *sessionlessRequest:
		c.sendToClient(&sessionlessResponse{number: msg.number, retry: result.retry, reply: result.reply})
	}
}

// notifySubscribers sends the effects of an applied entry to the connections that are subscribed to
// the affected sessions.
func (n *server) notifySubscribers(a replica.Applied) {
	for _, e := range a.Effects {
		switch e.Kind { //nolint:exhaustive // other effects are not sent to sessions
		case locktable.WaitEnded:
			for _, c := range n.subscribers[e.Session.ID] {
				resp := n.toResponse(e.Session, e.Seq, e.Reply)
				resp.ClusterTime = a.Table.Clock()
				c.sendToClient(resp)
			}
		case locktable.Breaking, locktable.Revoked:
			if e.Session != (session.Ref{}) {
				n.notifyRevoked(e, a.Table)
			}
		case locktable.Ended:
			for _, c := range n.subscribers[e.Session.ID] {
				c.sendToClient(clientcore.Response{Ref: clientRef(e.Session), Code: clientcore.SessionUnknown})
			}
			n.dropSubscribers(e.Session.ID)
		}
	}
}

func (n *server) dropSubscribers(id session.ID) {
	for _, c := range n.subscribers[id] {
		c.sessions = slices.DeleteFunc(c.sessions, func(ref session.Ref) bool { return ref.ID == id })
	}
	delete(n.subscribers, id)
}

// handleDisconnect removes a closed connection and reports its sessions to the leader. Keepalives
// that arrived on the connection are sent first.
func (n *server) handleDisconnect(c *clientConn) {
	n.removeConn(c)
	refs := slices.DeleteFunc(c.sessions, func(ref session.Ref) bool { return ref.Index == 0 })
	if len(refs) > 0 {
		n.queueDisconnects(refs)
	}
}

func (n *server) removeConn(c *clientConn) {
	c.close()
	delete(n.byConn, c.conn)
	n.clients = slices.DeleteFunc(n.clients, func(other *clientConn) bool { return other == c })
	for _, ref := range c.sessions {
		n.subscribers[ref.ID] = slices.DeleteFunc(n.subscribers[ref.ID],
			func(other *clientConn) bool { return other == c })
	}
}

// closeSessionConns closes every connection that has a session. It is called after a snapshot is
// installed, because the events that the snapshot skipped cannot be delivered.
func (n *server) closeSessionConns() {
	for _, c := range slices.Clone(n.clients) {
		if len(c.sessions) > 0 {
			n.hit("connection closed after a snapshot")
			c.hangUp()
			n.receive(clientMessage{conn: c.conn})
		}
	}
}

func clientRef(ref session.Ref) clientcore.Ref {
	return clientcore.Ref{ID: ref.ID, Index: ref.Index}
}

func sessionRef(ref clientcore.Ref) session.Ref {
	return session.Ref{ID: ref.ID, Index: ref.Index}
}
