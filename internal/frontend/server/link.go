package server

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/overload"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

// maxForwardBytes is the total command size at which no more commands are added to a Forward
// message. The last command may take the total above this size, but the message still fits in a
// frame.
const maxForwardBytes = 512 << 10

// link is this node's connection to the leader. Commands that are queued while the connection is
// busy are batched into one Forward message.
type link struct {
	*conn.Stream
	server            *Server
	peer              raft.PeerID
	stopCloseOnCancel func() bool // unregisters the callback that closes the link when ctx is done
	liveness          livenessFetcher
	keyReadSlots      chan struct{} // semaphore for keyReads

	mu          sync.Mutex // guards the fields below; acquired before the stream's mutex
	queue       []*command // commands that have not been sent yet
	sentBatches map[uint64]*forwardBatch
	lastBatch   uint64                           // number of the latest batch
	keyReads    map[uint64]chan<- *wire.KeyReply // by request ID; each has capacity 1
	closeTimer  *time.Timer
	failed      bool

	// waitingSince is the start of the current wait for a message from the leader. It is zero if no
	// response is expected.
	waitingSince time.Time
	// probedAt is the time of the unanswered liveness probe, or zero if there is none.
	probedAt       time.Time
	checkTimer     *time.Timer // calls checkLiveness
	checkScheduled bool        // checkTimer is running
}

// forwardBatch holds the commands of a Forward message that was sent.
type forwardBatch struct {
	commands  []*command // an element is nil once its result has arrived
	remaining int
}

// openLink connects to the client port of a node that is or may become the leader.
func (s *Server) openLink(ctx context.Context, leader raft.PeerID) (*link, error) {
	address := ""
	for _, n := range s.opts.nodes() {
		if n.ID == uint64(leader.Node) {
			address = n.Address
		}
	}
	if address == "" {
		return nil, errors.New("client address of the leader is not known yet")
	}
	dialCtx, cancel := context.WithTimeout(ctx, linkTimeout)
	defer cancel()
	c, err := s.opts.Dial(dialCtx, address)
	if err != nil {
		return nil, err
	}
	l := &link{
		Stream:       conn.NewStream(c, s.workers, &s.nodeLimits, nil),
		server:       s,
		peer:         leader,
		sentBatches:  make(map[uint64]*forwardBatch),
		keyReadSlots: make(chan struct{}, maxRelayedKeyReads),
		keyReads:     make(map[uint64]chan<- *wire.KeyReply),
	}
	l.liveness.init(l.Stream)
	l.SetFill(l.appendForward)
	l.DisableBackpressure()
	l.checkTimer = time.AfterFunc(time.Hour, l.checkLiveness)
	l.checkTimer.Stop()
	l.stopCloseOnCancel = context.AfterFunc(ctx, l.Close)
	if err := l.handshake(); err != nil {
		l.stopCloseOnCancel()
		l.Close()
		return nil, err
	}
	return l, nil
}

// handshake sends the Hello and validates the Welcome.
func (l *link) handshake() error {
	_ = l.NetConn().SetDeadline(time.Now().Add(linkTimeout))
	cluster, incarnation := l.server.opts.Cluster()
	hello, err := wire.Append(nil, &wire.Hello{
		Magic:           wire.Magic,
		MinVersion:      wire.MinVersion,
		MaxVersion:      wire.MaxVersion,
		Role:            wire.RoleNode,
		Cluster:         cluster,
		Incarnation:     incarnation,
		Agent:           l.server.opts.Agent,
		Node:            uint64(l.server.opts.PeerID.Node),
		NodeIncarnation: l.server.opts.PeerID.Incarnation,
		BootID:          l.server.opts.BootID,
	})
	if err != nil {
		return err
	}
	if _, err := l.NetConn().Write(hello); err != nil {
		return err
	}
	l.SetMaxFrameSize(wire.MaxFrameSize)
	m, err := l.ReadHandshake()
	if err != nil {
		return err
	}
	switch m := m.(type) {
	case *wire.Welcome:
		if m.Node != uint64(l.peer.Node) || m.Cluster != cluster {
			return fmt.Errorf("connected to the wrong node: node %d of cluster %s", m.Node, m.Cluster)
		}
		l.server.leaderClock.record(m.Clock)
	case *wire.Goodbye:
		return conn.NewCloseError(m.Code, m.Text)
	default:
		return fmt.Errorf("unexpected %s in response to Hello", m.Type())
	}
	l.EndHandshake()
	return l.NetConn().SetDeadline(time.Time{})
}

// enqueue queues a command to be sent once. It returns false if the link has failed.
func (l *link) enqueue(cmd *command) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.failed {
		return false
	}
	l.queue = append(l.queue, cmd)
	l.Wake()
	return true
}

// appendForward is the stream's fill callback. It appends one Forward message with the next queued
// commands.
func (l *link) appendForward(b []byte) []byte {
	l.mu.Lock()
	defer l.mu.Unlock()
	n, size := 0, 0
	for n < len(l.queue) && n < wire.MaxForwardCommands && size < maxForwardBytes {
		size += len(l.queue[n].proposal.Data)
		n++
	}
	if n == 0 {
		return b
	}
	batch := &forwardBatch{commands: l.queue[:n:n], remaining: n}
	l.queue = l.queue[n:]
	if len(l.queue) == 0 {
		l.queue = nil
	} else {
		l.Wake()
	}
	m := &wire.Forward{Commands: make([]wire.Command, n)}
	for i, cmd := range batch.commands {
		m.Commands[i] = wire.Command{Trace: cmd.info.trace, Data: cmd.proposal.Data}
	}
	l.lastBatch++
	m.Batch = l.lastBatch
	l.sentBatches[m.Batch] = batch
	l.expectResponseLocked()
	if l.server.opts.Events.Forwarded != nil {
		l.server.opts.Events.Forwarded(n)
	}
	framed, err := wire.Append(b, m)
	if err != nil {
		l.server.opts.Logger.Error("failed to encode forwarded commands", "commands", n, "error", err)
		l.Close() // closing the link fails the commands
		return b
	}
	return framed
}

// serve handles messages from the leader until the connection ends.
func (l *link) serve() error {
	defer l.stopCloseOnCancel()
	defer l.Close()
	l.server.wg.Go(l.sendHeartbeats)
	for {
		m, err := l.Read()
		if err != nil {
			return err
		}
		l.recordActivity()
		switch m := m.(type) {
		case *wire.Forwarded:
			l.handleForwarded(m)
		case *wire.DigestResponse:
			l.server.leaderClock.record(m.Clock)
			l.server.keepAlives.handleResponse(l, m)
		case *wire.LivenessResponse:
			l.server.leaderClock.record(m.Clock)
			l.liveness.handleResponse(m)
		case *wire.DiskStalled:
			l.server.notifyWaitingClients(m)
		case *wire.KeyReply:
			l.finishKeyRead(m.ID, m)
		case *wire.Failure:
			l.finishKeyRead(m.ID, nil)
		case *wire.Goodbye:
			return conn.NewCloseError(m.Code, m.Text)
		}
	}
}

// handleForwarded completes commands with their results. It ignores duplicate and unexpected
// results.
func (l *link) handleForwarded(m *wire.Forwarded) {
	for i := range m.Results {
		if cmd := l.takeCommand(m.Batch, m.Results[i].Position); cmd != nil {
			finish := func() { l.server.finish(cmd, fromWireResult(&m.Results[i], m)) }
			if !l.server.tryRespondDirectly(cmd, finish) {
				finish()
			}
		}
	}
}

func fromWireResult(r *wire.Result, m *wire.Forwarded) *result {
	res := &result{index: r.Index, clock: m.Clock, outcome: r.Outcome, noEffect: r.NoEffect}
	switch code := r.Outcome.Code; {
	case !code.IsFailure():
		res.load = overload.Load(m.Load)
	case code == wire.DiskFull:
		res.retryAfter, res.text = diskFullRetryAfter, "the leader's disk is nearly full"
	case code == wire.StateFull:
		res.text = "the leader has reached its memory limit for locks, sessions and waits (--max-state); " +
			"release unused locks and sessions"
	case code == wire.Overloaded:
		res.retryAfter, res.text = overloadRetryAfter, "the leader is overloaded"
	default:
		res.retryAfter, res.text = noLeaderRetryAfter, "request failed on the leader: "+code.String()
	}
	return res
}

func (l *link) takeCommand(batch, index uint64) *command {
	l.mu.Lock()
	defer l.mu.Unlock()
	sent := l.sentBatches[batch]
	if sent == nil || index >= uint64(len(sent.commands)) || sent.commands[index] == nil {
		return nil
	}
	cmd := sent.commands[index]
	sent.commands[index] = nil
	sent.remaining--
	if sent.remaining == 0 {
		delete(l.sentBatches, batch)
		if l.closeTimer != nil && len(l.sentBatches) == 0 {
			l.Close()
		}
	}
	return cmd
}

// expectResponseLocked starts the liveness check after a request was sent to the leader.
func (l *link) expectResponseLocked() {
	if !l.waitingSince.IsZero() || l.failed {
		return
	}
	l.waitingSince = time.Now()
	if !l.checkScheduled {
		l.scheduleCheckLocked(linkProbeTimeout)
	}
}

// scheduleCheckLocked arranges for checkLiveness to run after d.
func (l *link) scheduleCheckLocked(d time.Duration) {
	l.checkScheduled = true
	l.checkTimer.Reset(d)
}

// recordActivity resets the liveness check after a message from the leader.
func (l *link) recordActivity() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.waitingSince, l.probedAt = time.Time{}, time.Time{}
	if len(l.sentBatches) > 0 {
		l.expectResponseLocked()
	}
}

// checkLiveness closes a link whose traffic is silently dropped, for example by a firewall. If no
// message has arrived for linkProbeTimeout, it sends an empty command as a probe. A leader rejects
// that command immediately even if its commits are slow, so a slow leader is not mistaken for a
// dead link.
func (l *link) checkLiveness() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.checkScheduled = false
	now := time.Now()
	switch {
	case l.failed || l.waitingSince.IsZero():
	case now.Sub(l.waitingSince) < linkProbeTimeout:
		l.scheduleCheckLocked(linkProbeTimeout - now.Sub(l.waitingSince))
	case l.probedAt.IsZero():
		l.probedAt = now
		l.lastBatch++
		// Encoding the probe cannot fail.
		_ = l.Send(&wire.Forward{Batch: l.lastBatch, Commands: make([]wire.Command, 1)}, true)
		l.scheduleCheckLocked(linkProbeTimeout)
	case now.Sub(l.probedAt) < linkProbeTimeout:
		l.scheduleCheckLocked(linkProbeTimeout - now.Sub(l.probedAt))
	default:
		l.Abort(conn.NewCloseError(wire.TooSlow, "no response from the leader for "+(2*linkProbeTimeout).String()))
	}
}

// closeWhenIdle closes the link to a former leader once all results have arrived, or after
// formerLeaderTimeout.
func (l *link) closeWhenIdle() {
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.closeTimer != nil:
	case len(l.sentBatches) == 0 && len(l.queue) == 0:
		l.Close()
	default:
		l.closeTimer = time.AfterFunc(formerLeaderTimeout, l.Close)
	}
}

// cancelClose undoes closeWhenIdle for a link whose node is the leader again.
func (l *link) cancelClose() {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closeTimer != nil && l.closeTimer.Stop() {
		l.closeTimer = nil
	}
}

// failCommands handles the outstanding commands of a closed link. Unsent commands are retried. Sent
// commands fail with an unknown outcome.
func (l *link) failCommands() {
	l.mu.Lock()
	unsent, sent := l.queue, l.sentBatches
	l.queue = nil
	l.sentBatches = nil
	l.failed = true
	l.checkTimer.Stop()
	if l.closeTimer != nil {
		l.closeTimer.Stop()
	}
	l.mu.Unlock()
	for _, cmd := range unsent {
		l.server.forwarder.retry(cmd)
	}
	for _, batch := range sent {
		for _, cmd := range batch.commands {
			if cmd != nil {
				l.server.finish(cmd, unknownOutcome("lost the connection to the leader"))
			}
		}
	}
}
