package link

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/command"
	"github.com/lockd/lockd/internal/frontend/server/conn"
	"github.com/lockd/lockd/internal/frontend/server/overload"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

const (
	// linkTimeout is the timeout for dialing the leader, and also the timeout for its Welcome.
	linkTimeout = time.Second
	// linkProbeTimeout is how long a link waits for a response before it sends a probe, and how
	// long it then waits for the response to the probe.
	linkProbeTimeout = 500 * time.Millisecond
	// formerLeaderTimeout is how long to wait for the results of commands that were forwarded to a
	// former leader. A healthy former leader responds immediately, so a short timeout is enough. A
	// long timeout would be harmful, because clients cannot retry commands that are stuck on a
	// stopped or partitioned node until it expires.
	formerLeaderTimeout = 50 * time.Millisecond
)

// maxForwardBytes is the total command size at which no more commands are added to a Forward
// message. The last command may take the total above this size, but the message still fits in a
// frame.
const maxForwardBytes = 512 << 10

// link is this node's connection to the leader. Commands that are queued while the connection is
// busy are batched into one Forward message.
type link struct {
	*conn.Stream
	opts              *Options
	peer              raft.PeerID
	stopCloseOnCancel func() bool // unregisters the callback that closes the link when ctx is done
	liveness          livenessFetcher
	keyReadSlots      chan struct{} // semaphore for keyReads

	mu          sync.Mutex         // guards the fields below; acquired before the stream's mutex
	queue       []*command.Command // commands that have not been sent yet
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
	commands  []*command.Command // an element is nil once its result has arrived
	remaining int
}

// openLink connects to the client port of a node that is or may become the leader.
func (r *Router) openLink(ctx context.Context, leader raft.PeerID) (*link, error) {
	address := ""
	for _, n := range r.opts.Node.List() {
		if n.ID == uint64(leader.Node) {
			address = n.Address
		}
	}
	if address == "" {
		return nil, errors.New("client address of the leader is not known yet")
	}
	dialCtx, cancel := context.WithTimeout(ctx, linkTimeout)
	defer cancel()
	c, err := r.opts.Dial(dialCtx, address)
	if err != nil {
		return nil, err
	}
	l := &link{
		Stream:       conn.NewStream(c, r.opts.Workers, &r.opts.Limits, nil),
		opts:         &r.opts,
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
	if err := l.handshake(&r.clock); err != nil {
		l.stopCloseOnCancel()
		l.Close()
		return nil, err
	}
	return l, nil
}

// handshake sends the Hello and validates the Welcome, whose time it records in clock.
func (l *link) handshake(clock *leaderClock) error {
	_ = l.NetConn().SetDeadline(time.Now().Add(linkTimeout))
	cluster, incarnation := l.opts.Node.Cluster()
	hello, err := wire.Append(nil, &wire.Hello{
		Magic:           wire.Magic,
		MinVersion:      wire.MinVersion,
		MaxVersion:      wire.MaxVersion,
		Role:            wire.RoleNode,
		Cluster:         cluster,
		Incarnation:     incarnation,
		Agent:           l.opts.Node.Agent,
		Node:            l.opts.Node.ID(),
		NodeIncarnation: l.opts.Node.PeerID.Incarnation,
		BootID:          l.opts.Node.BootID,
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
		clock.record(m.Clock)
	case *wire.Goodbye:
		return conn.NewCloseError(m.Code, m.Text)
	default:
		return fmt.Errorf("unexpected %s in response to Hello", m.Type())
	}
	l.EndHandshake()
	return l.NetConn().SetDeadline(time.Time{})
}

// enqueue queues a command to be sent once. It returns false if the link has failed.
func (l *link) enqueue(cmd *command.Command) bool {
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
		size += len(l.queue[n].Data())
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
		m.Commands[i] = wire.Command{Trace: cmd.Info.Trace, Data: cmd.Data()}
	}
	l.lastBatch++
	m.Batch = l.lastBatch
	l.sentBatches[m.Batch] = batch
	l.expectResponseLocked()
	if l.opts.OnForward != nil {
		l.opts.OnForward(n)
	}
	framed, err := wire.Append(b, m)
	if err != nil {
		l.opts.Logger.Error("failed to encode forwarded commands", "commands", n, "error", err)
		l.Close() // closing the link fails the commands
		return b
	}
	return framed
}

// handleForwarded completes commands with their results. It ignores duplicate and unexpected
// results.
func (l *link) handleForwarded(m *wire.Forwarded) {
	for i := range m.Results {
		if cmd := l.takeCommand(m.Batch, m.Results[i].Position); cmd != nil {
			cmd.FinishDirectly(fromWireResult(&m.Results[i], m))
		}
	}
}

func fromWireResult(r *wire.Result, m *wire.Forwarded) *request.Result {
	res := &request.Result{Index: r.Index, Clock: m.Clock, Outcome: r.Outcome, NoEffect: r.NoEffect}
	switch code := r.Outcome.Code; {
	case !code.IsFailure():
		res.Load = overload.Load(m.Load)
	case code == wire.DiskFull:
		res.RetryAfter, res.Text = request.DiskFullRetryAfter, "the leader's disk is nearly full"
	case code == wire.StateFull:
		res.Text = "the leader has reached its memory limit for locks, sessions and waits (--max-state); " +
			"release unused locks and sessions"
	case code == wire.Overloaded:
		res.RetryAfter, res.Text = request.OverloadRetryAfter, "the leader is overloaded"
	default:
		res.RetryAfter, res.Text = request.NoLeaderRetryAfter, "request failed on the leader: "+code.String()
	}
	return res
}

func (l *link) takeCommand(batch, index uint64) *command.Command {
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

// expectResponse starts the liveness check after a request was sent to the leader.
func (l *link) expectResponse() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expectResponseLocked()
}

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
func (l *link) failCommands(retry func(*command.Command)) {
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
		retry(cmd)
	}
	for _, batch := range sent {
		for _, cmd := range batch.commands {
			if cmd != nil {
				cmd.Finish(request.UnknownOutcome("lost the connection to the leader"))
			}
		}
	}
}
