package sim

import (
	"errors"
	"slices"
	"time"

	"github.com/lockd/lockd/internal/clientcore"
	"github.com/lockd/lockd/internal/frontend/server/admission"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/replication/replica"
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
	clients           []*clientConn
	byConn            map[*conn]*clientConn
	subscribers       map[session.ID][]*clientConn // connections that receive a session's events
	forwardedCommands map[uint64]*command          // forwarded commands, by ID
	lastForwardID     uint64
	waitingCommands   []*command // commands that are waiting for a leader
	retryScheduled    bool       // a retry timer is pending
	admission         *admission.Controller[connID]
	peerConns         map[connID]bool // admitted connections from other nodes
	keepAliveBatcher
}

// clientConn is the server's state for one client connection.
type clientConn struct {
	*conn
	// sessions lists the sessions used on this connection. The Index of a ref is zero until the
	// session has been opened.
	sessions []session.Ref
}

// command is a lock table command in flight, together with the destination of its result.
type command struct {
	id        uint64
	client    *clientConn // set if a local client sent the command
	msg       any
	from      *origin // set if another node forwarded the command
	data      []byte
	arrivedAt time.Duration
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
		admission:         admission.NewController[connID](maxClients),
		peerConns:         map[connID]bool{},
		byConn:            map[*conn]*clientConn{},
		subscribers:       map[session.ID][]*clientConn{},
		forwardedCommands: map[uint64]*command{},
		batches:           map[uint64]*batch{}, lastFlush: n.now - digestInterval,
	}
}

// handleClientMessage processes a message from a client. A nil message means that the connection
// has closed.
func (srv *server) handleClientMessage(m clientMessage) {
	c := srv.byConn[m.conn]
	if c == nil {
		return // the connection is closed or predates a restart
	}
	switch msg := m.msg.(type) {
	case nil:
		srv.handleDisconnect(c)
	case clientcore.KeepAlive:
		srv.subscribe(c, sessionRef(msg.Ref))
		srv.queueKeepAlive(c, msg)
	case clientcore.OpenRequest:
		srv.subscribe(c, session.Ref{ID: msg.ID})
		srv.submit(c, msg, &locktable.Open{ID: msg.ID, TTL: msg.TTL, Grace: msg.Grace})
	case clientcore.CloseRequest:
		srv.subscribe(c, sessionRef(msg.Ref))
		srv.submit(c, msg, &locktable.Close{Session: sessionRef(msg.Ref)})
	case clientcore.Request:
		srv.subscribe(c, sessionRef(msg.Ref))
		if msg.Seq%8 == 0 { // as an overloaded node would
			c.sendToClient(clientcore.Throttle{Limit: 1})
		}
		srv.submit(c, msg, commandOf(msg))
	case *sessionlessRequest:
		srv.handleSessionless(c, msg)
	}
}

// handleSessionless serves a request that does not belong to a session.
func (srv *server) handleSessionless(c *clientConn, m *sessionlessRequest) {
	if m.command != nil {
		srv.submit(c, m, m.command)
		return
	}
	srv.node.Read(func(req *raft.Request) {
		err := req.Err
		srv.receive(func() {
			if err != nil {
				c.sendToClient(&sessionlessResponse{number: m.number, retry: true})
				return
			}
			resp := &sessionlessResponse{number: m.number}
			srv.replica.View(func(t *locktable.Table) {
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
func (srv *server) subscribe(c *clientConn, ref session.Ref) {
	for i := range c.sessions {
		if c.sessions[i].ID == ref.ID {
			if ref.Index != 0 {
				c.sessions[i] = ref
			}
			return
		}
	}
	c.sessions = append(c.sessions, ref)
	srv.subscribers[ref.ID] = append(srv.subscribers[ref.ID], c)
	srv.sendRevocations(c, ref.ID)
}

// submit encodes and dispatches a client's command.
func (srv *server) submit(c *clientConn, msg any, cmd locktable.Command) {
	srv.dispatch(&command{client: c, msg: msg, data: locktable.Encode(cmd), arrivedAt: srv.now})
}

// dispatch proposes cmd if this node is the leader, and otherwise forwards it to the leader once.
// If there is no leader, cmd is queued.
func (srv *server) dispatch(cmd *command) {
	leader := int(srv.softState.Leader.Node) - 1
	switch {
	case srv.core != nil:
		srv.propose(cmd)
	case srv.softState.Role == raft.Leader || srv.softState.Leader.IsZero() || leader == srv.nodeIndex:
		srv.waitingCommands = append(srv.waitingCommands, cmd)
		srv.scheduleRetry()
	default:
		srv.lastForwardID++
		cmd.id = srv.lastForwardID
		srv.forwardedCommands[cmd.id] = cmd
		srv.countEvent("command forwarded")
		srv.send(leader, forwardRequest{origin{srv.nodeIndex, srv.boot, cmd.id}, cmd.data})
		srv.node.After(forwardTimeout, "forward timeout", func() {
			if srv.forwardedCommands[cmd.id] == cmd {
				delete(srv.forwardedCommands, cmd.id)
				srv.countEvent("forwarded command timed out")
				srv.finish(cmd, commandResult{retry: true})
			}
		})
	}
}

// scheduleRetry arranges for the waiting commands to be dispatched after retryInterval.
func (srv *server) scheduleRetry() {
	if srv.retryScheduled {
		return
	}
	srv.retryScheduled = true
	srv.node.After(retryInterval, "retry waiting commands", func() {
		srv.retryScheduled = false
		srv.retryWaiting()
	})
}

// retryWaiting dispatches the commands that are waiting for a leader and fails those that have
// waited longer than leaderTimeout. It also retries the deferred proposals.
func (srv *server) retryWaiting() {
	waiting := srv.waitingCommands
	srv.waitingCommands = nil
	for _, cmd := range waiting {
		if srv.now-cmd.arrivedAt >= leaderTimeout {
			srv.countEvent("no leader")
			srv.finish(cmd, commandResult{retry: true})
		} else {
			srv.dispatch(cmd)
		}
	}
	deferred := srv.deferredCommands
	srv.deferredCommands = nil
	for _, cmd := range deferred {
		srv.propose(cmd)
	}
}

// startServing resumes the commands that were deferred until the leader applied the first entry of
// its term.
func (srv *server) startServing() { srv.retryWaiting() }

// handleForwardRequest proposes a command from another node. The command is never forwarded a
// second time.
func (srv *server) handleForwardRequest(m forwardRequest) {
	srv.propose(&command{from: &m.from, data: slices.Clone(m.data), arrivedAt: srv.now})
}

// propose sets the current cluster time in cmd and proposes it to Raft. The proposal is valid only
// in the term in which the time was set.
func (srv *server) propose(cmd *command) {
	core := srv.core
	switch {
	case core == nil:
		srv.handleNotLeader(cmd)
		return
	case !core.Serving():
		srv.deferredCommands = append(srv.deferredCommands, cmd)
		return
	}
	now := srv.node.Clock()
	stamp, isBreak := core.Stamp(now), locktable.IsGracefulBreak(cmd.data)
	if isBreak {
		if err := core.AdmitBreak(now); err != nil {
			srv.finish(cmd, commandResult{retry: true})
			return
		}
	}
	srv.node.After(srv.randomDuration(0, srv.config.maxProposeDelay), "proposal", func() {
		locktable.SetStamp(cmd.data, stamp)
		srv.node.Propose(raft.Proposal{Term: core.Term(), Data: cmd.data}, func(req *raft.Request) {
			if isBreak {
				core.BreakDecided(now)
			}
			srv.onProposalDone(cmd, req)
		})
	})
}

// onProposalDone passes the result of a Raft proposal to the server loop.
func (srv *server) onProposalDone(cmd *command, req *raft.Request) {
	var result commandResult
	if outcome, ok := req.Result.(*replica.Outcome); req.Err == nil && ok {
		result.reply = outcome.Reply
		result.clock = srv.clusterTime()
	} else {
		result.retry = true
	}
	err := req.Err
	srv.receive(func() {
		if result.retry && cmd.client != nil && isNotLeader(err) {
			srv.handleNotLeader(cmd)
		} else {
			srv.finish(cmd, result)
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

// handleNotLeader handles a command that was rejected because this node is not the leader. A local
// client's command is queued until there is a leader. A forwarded command is returned to its
// sender, which must retry it.
func (srv *server) handleNotLeader(cmd *command) {
	if cmd.client == nil {
		srv.finish(cmd, commandResult{retry: true})
		return
	}
	srv.waitingCommands = append(srv.waitingCommands, cmd)
	srv.scheduleRetry()
}

var errDeposed = errors.New("sim: node is no longer the leader of this term")

// clusterTime returns the current cluster time on a serving leader, and the last applied cluster
// time on any other node.
func (srv *server) clusterTime() (clock time.Duration) {
	if srv.core != nil && srv.core.Serving() {
		return srv.core.Stamp(srv.node.Clock())
	}
	srv.replica.View(func(t *locktable.Table) { clock = t.Clock() })
	return clock
}

// finish sends the result of cmd to the local client or to the node that forwarded it.
func (srv *server) finish(cmd *command, result commandResult) {
	if cmd.from != nil {
		srv.send(cmd.from.nodeIndex, forwardResponse{boot: cmd.from.boot, id: cmd.from.id, commandResult: result})
		return
	}
	srv.respond(cmd, result)
}

// handleForwardResponse relays the leader's response to the client that sent the command.
func (srv *server) handleForwardResponse(m forwardResponse) {
	cmd := srv.forwardedCommands[m.id]
	if cmd == nil || m.boot != srv.boot {
		return
	}
	delete(srv.forwardedCommands, m.id)
	srv.respond(cmd, m.commandResult)
}

// respond sends the result of cmd to its local client.
func (srv *server) respond(cmd *command, result commandResult) {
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
			srv.subscribe(c, session.Ref{ID: msg.ID, Index: result.reply.Index})
		}
		c.sendToClient(resp)
	case clientcore.CloseRequest:
		c.sendToClient(clientcore.CloseResponse{Ref: msg.Ref, Failed: result.retry})
	case clientcore.Request:
		if result.retry {
			c.sendToClient(clientcore.Response{Ref: msg.Ref, Seq: msg.Seq, Code: clientcore.Retry})
			return
		}
		srv.responses++
		srv.oracle.checkResponse(sessionRef(msg.Ref), msg.Seq, result.reply)
		resp := srv.toResponse(sessionRef(msg.Ref), msg.Seq, result.reply)
		resp.ClusterTime = result.clock
		c.sendToClient(resp)
	case *sessionlessRequest:
		c.sendToClient(&sessionlessResponse{number: msg.number, retry: result.retry, reply: result.reply})
	}
}

// notifySubscribers sends the effects of an applied entry to the connections that are subscribed to
// the affected sessions.
func (srv *server) notifySubscribers(a replica.Applied) {
	for _, e := range a.Effects {
		switch e.Kind { //nolint:exhaustive // other effects are not sent to sessions
		case locktable.WaitEnded:
			for _, c := range srv.subscribers[e.Session.ID] {
				resp := srv.toResponse(e.Session, e.Seq, e.Reply)
				resp.ClusterTime = a.Table.Clock()
				c.sendToClient(resp)
			}
		case locktable.Breaking, locktable.Revoked:
			if e.Session != (session.Ref{}) {
				srv.notifyRevoked(e, a.Table)
			}
		case locktable.Ended:
			for _, c := range srv.subscribers[e.Session.ID] {
				c.sendToClient(clientcore.Response{Ref: clientRef(e.Session), Code: clientcore.SessionUnknown})
			}
			srv.dropSubscribers(e.Session.ID)
		}
	}
}

func (srv *server) dropSubscribers(id session.ID) {
	for _, c := range srv.subscribers[id] {
		c.sessions = slices.DeleteFunc(c.sessions, func(ref session.Ref) bool { return ref.ID == id })
	}
	delete(srv.subscribers, id)
}

// handleDisconnect removes a closed connection and reports its sessions to the leader. Keepalives
// that arrived on the connection are sent first.
func (srv *server) handleDisconnect(c *clientConn) {
	srv.removeConn(c)
	refs := slices.DeleteFunc(c.sessions, func(ref session.Ref) bool { return ref.Index == 0 })
	if len(refs) > 0 {
		srv.queueDisconnects(refs)
	}
}

func (srv *server) removeConn(c *clientConn) {
	c.close()
	delete(srv.byConn, c.conn)
	srv.clients = slices.DeleteFunc(srv.clients, func(other *clientConn) bool { return other == c })
	for _, ref := range c.sessions {
		srv.subscribers[ref.ID] = slices.DeleteFunc(srv.subscribers[ref.ID],
			func(other *clientConn) bool { return other == c })
	}
}

// closeSessionConns closes every connection that has a session. It is called after a snapshot is
// installed, because the events that the snapshot skipped cannot be delivered.
func (srv *server) closeSessionConns() {
	for _, c := range slices.Clone(srv.clients) {
		if len(c.sessions) > 0 {
			srv.countEvent("connection closed after a snapshot")
			c.hangUp()
			srv.receive(clientMessage{conn: c.conn})
		}
	}
}

func clientRef(ref session.Ref) clientcore.Ref {
	return clientcore.Ref{ID: ref.ID, Index: ref.Index}
}

func sessionRef(ref clientcore.Ref) session.Ref {
	return session.Ref{ID: ref.ID, Index: ref.Index}
}
