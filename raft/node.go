package raft

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// NodeOptions configures a Node.
type NodeOptions struct {
	Core   Options
	Engine EngineOptions
	// The node owns Storage, Transport and Machine once Start has succeeded. Node.Close closes
	// Storage and Transport.
	Storage   Storage
	Transport Transport
	Machine   StateMachine
	// Events holds callbacks, which are called in order on a dedicated goroutine and may block.
	// They must not call Node.Close, which waits for them.
	Events   Events
	FastPath FastPath
}

// Events holds optional callbacks for the events of a Node. Any of them may be nil.
type Events struct {
	// Standing is called with the new SoftState when the role, term, leader or configuration
	// changes. Changes in quick succession are coalesced.
	Standing func(SoftState)
	// Slow is called when a log write has taken unusually long.
	Slow func(time.Duration)
	// Refused is called when the storage starts to reject writes, with an error that wraps
	// ErrDiskFull or ErrResourceExhausted. The node retries the writes, and calls Refused with nil
	// once they succeed.
	Refused func(err error)
	// Snapshot is called when a snapshot transfer ends. The sent argument is true for an outgoing
	// snapshot and false for an incoming one.
	Snapshot func(peer PeerID, sent bool, err error)
	// Failed is called when the node has stopped permanently because of an error.
	Failed func(error)
}

// Result is the result of an applied proposal.
type Result struct {
	At    Position // position of the proposal's log entry
	Value any      // the value that the StateMachine set in Batch.Results
}

// Node runs one member of a cluster. It connects a Core to a storage, a transport and a state
// machine. All methods are safe for concurrent use.
type Node struct {
	opt       NodeOptions
	startTime time.Time
	inbox     inbox
	engine    *Engine
	early     EarlyApplier // nil unless the state machine implements the interface
	// idleState holds the loop state between iterations. Receiving from it acts as a lock.
	idleState chan *loopState
	// hasPending reports that proposals were pending after the last iteration.
	hasPending atomic.Bool
	events     eventQueue

	diskWorker, applyWorker, fetchWorker worker
	// writesRejected reports that Events.Refused was last called with an error. Only the disk
	// worker accesses it.
	writesRejected  bool
	snapshots       sync.WaitGroup          // goroutines that send or discard snapshots
	startSnapshot   func(SnapshotRequest)   // starts a snapshot stream
	cancelSnapshots context.CancelCauseFunc // cancels snapshot streams
	stop            chan struct{}
	closeOnce       sync.Once
	done            chan struct{} // closed when the loop has exited
	err             atomic.Pointer[error]
	wg              sync.WaitGroup
	requests        sync.Pool // pool of *Request
}

// Start starts a node from the contents of its storage and returns once it is running. If the
// storage has no configuration, the node waits until a leader contacts it. Use Bootstrap to write
// the first configuration of a new cluster.
//
// Start returns errors from Storage.Load, NewCore and Transport.Start.
func Start(o NodeOptions) (*Node, error) {
	state, err := o.Storage.Load()
	if err != nil {
		return nil, fmt.Errorf("raft: load log: %w", err)
	}
	if o.Core.FirstRound == 0 {
		o.Core.FirstRound = rand.Uint64() >> 1
	}
	n := &Node{
		opt:       o,
		startTime: time.Now(),
		idleState: make(chan *loopState, 1),
		stop:      make(chan struct{}),
		done:      make(chan struct{}),
	}
	n.inbox.wake = make(chan struct{}, 1)
	n.early, o.Engine.ApplyEarly = o.Machine.(EarlyApplier)
	n.engine, err = NewEngine(0, o.Core, o.Engine, state, o.Machine.Mark())
	if err != nil {
		return nil, err
	}
	//nolint:forbidigo // a node outlives the call that starts it
	ctx, cancel := context.WithCancelCause(context.Background())
	n.startSnapshot = func(req SnapshotRequest) { n.snapshots.Go(func() { n.sendSnapshot(ctx, req) }) }
	n.cancelSnapshots = cancel
	n.diskWorker = newWorker()
	n.applyWorker = newWorker()
	n.fetchWorker = newWorker()
	n.events.wake = make(chan struct{}, 1)
	if err := o.Transport.Start(handler{n}); err != nil {
		return nil, fmt.Errorf("raft: start transport: %w", err)
	}
	o.Transport.SetPeers(n.engine.Config().Peers())
	n.wg.Go(n.loop)
	n.wg.Go(n.diskWorker.run)
	n.wg.Go(n.applyWorker.run)
	n.wg.Go(n.fetchWorker.run)
	n.wg.Go(func() { n.events.run(n.done, o.Events) })
	return n, nil
}

// Bootstrap writes the initial configuration to an empty storage. Call it on exactly one node of a
// new cluster, or on all of them with the same configuration.
func Bootstrap(s Storage, c Config) error {
	if err := c.Validate(); err != nil {
		return err
	}
	if c.Joint() {
		return fmt.Errorf("%w: the initial configuration must not be joint", ErrBadConfig)
	}
	state, err := s.Load()
	if err != nil {
		return fmt.Errorf("raft: load log: %w", err)
	}
	if state.Last > 0 || state.Hard != (HardState{}) {
		return fmt.Errorf("raft: bootstrap: log is not empty (last index %d, term %d)", state.Last, state.Hard.Term)
	}
	first := NewEntry(Position{1, 1}, KindConfig, c.AppendBinary(nil))
	return s.Write([]Write{{Seq: 1, Hard: HardState{Term: 1}, Entries: []Entry{first}}})
}

// Propose replicates a command and returns the state machine's result. It blocks until the command
// has been applied on this node or ctx is done.
//
// If the error wraps ErrUnknown, the command may or may not take effect. Any other error guarantees
// that it has no effect: *NotLeaderError, ErrTermMismatch, ErrBusy, ErrTransferring, ErrNoState,
// ErrTooLarge, ErrDiskFull, ErrResourceExhausted or ErrClosed.
func (n *Node) Propose(ctx context.Context, p Proposal) (Result, error) {
	r := n.newRequest()
	r.Proposal = p
	if err := n.enqueue(r); err != nil {
		return Result{}, err
	}
	if err := n.wait(ctx, r); err != nil {
		return Result{}, fmt.Errorf("%w: %w", ErrUnknown, err)
	}
	defer n.recycleRequest(r)
	return Result{r.At, r.Result}, r.Err
}

// Waiter receives the outcome of a proposal that was passed to Node.Submit.
type Waiter interface {
	// Proposed is called exactly once with the values that Node.Propose would have returned. It
	// runs in the node's event loop and must not block.
	Proposed(r Result, err error)
}

// Submit is like Propose but does not block. It calls w.Proposed once the command has been applied
// or has failed. If Submit returns an error, which is ErrBusy or ErrClosed, the command has no
// effect and w is not called.
func (n *Node) Submit(p Proposal, w Waiter) error {
	r := n.newRequest()
	r.Proposal, r.waiter = p, w
	return n.enqueue(r)
}

// enqueue passes a proposal to the event loop.
func (n *Node) enqueue(r *Request) error {
	wake, batchSize, err := n.inbox.propose(r)
	switch {
	case err != nil:
		n.recycleRequest(r)
		return n.withCloseCause(err)
	case wake && n.opt.FastPath.Inline && batchSize <= maxInlineEntries:
		n.runInline(mayDispatch)
	case wake:
		n.inbox.signal()
	}
	return nil
}

// Read blocks until the state machine has applied all entries that were committed when Read was
// called. A subsequent read of the state machine is then linearizable. Read returns the read index.
// It works on any node and does not write to disk.
//
// If there is no leader, Read waits for one. It returns the cause of ctx if ctx is done first, or
// ErrClosed if the node stops.
func (n *Node) Read(ctx context.Context) (Index, error) {
	r := n.newRequest()
	if err := n.inbox.read(r); err != nil {
		return 0, n.withCloseCause(err)
	}
	if err := n.wait(ctx, r); err != nil {
		return 0, err
	}
	defer n.recycleRequest(r)
	return r.At.Index, r.Err
}

// Reconfigure replaces the configuration whose index is base with next; see Core.Reconfigure. It
// returns once the change is committed. For a change of voters, it returns once the joint
// configuration is committed.
func (n *Node) Reconfigure(ctx context.Context, base Index, next Config) (Position, error) {
	r := n.newRequest()
	err := n.inbox.call(call{
		run:  func(e *Engine, now time.Duration) { e.Reconfigure(now, base, next, r) },
		drop: func(err error) { r.Err = err; r.done <- struct{}{} },
	})
	if err != nil {
		return Position{}, n.withCloseCause(err)
	}
	if err := n.wait(ctx, r); err != nil {
		return Position{}, fmt.Errorf("%w: %w", ErrUnknown, err)
	}
	defer n.recycleRequest(r)
	return r.At, r.Err
}

// newRequest returns an empty request from the pool.
func (n *Node) newRequest() *Request {
	if r, ok := n.requests.Get().(*Request); ok {
		return r
	}
	return &Request{done: make(chan struct{}, 1)}
}

// recycleRequest returns a completed request to the pool. There must be no other references to it.
func (n *Node) recycleRequest(r *Request) {
	*r = Request{done: r.done}
	n.requests.Put(r)
}

// wait blocks until r completes, or returns an error if ctx is done first. The loop completes all
// accepted requests before it exits.
func (n *Node) wait(ctx context.Context, r *Request) error {
	select {
	case <-r.done:
		return nil
	case <-ctx.Done():
		r.abandoned.Store(true)
		return context.Cause(ctx)
	}
}

// Transfer starts a leadership transfer to the given voter, or to the most up-to-date voter if to
// is zero. It does not wait for the transfer to complete; use Events.Standing to observe the new
// leader. It returns the same errors as Core.Transfer.
func (n *Node) Transfer(ctx context.Context, to PeerID) error {
	return n.runInLoop(ctx, func(e *Engine, now time.Duration) error { return e.Transfer(now, to) })
}

// Suspect passes a hint from an external failure detector that peer may have failed. This hint
// alone never starts an election.
func (n *Node) Suspect(peer PeerID) { n.suspect(peer, CauseSuspicion) }

func (n *Node) suspect(peer PeerID, cause Cause) {
	n.post(func(e *Engine, now time.Duration) { e.Suspect(now, peer, cause) })
}

// LowDisk sets whether the disk that holds the log is low on space. While it is, the node does not
// retain entries for a peer that is receiving a snapshot, so that peer may need another snapshot.
func (n *Node) LowDisk(low bool) {
	n.post(func(e *Engine, _ time.Duration) { e.LowDisk(low) })
}

// Status returns the node's status and the index of the last entry applied to its state machine.
func (n *Node) Status(ctx context.Context) (s Status, applied Index, err error) {
	var result struct {
		status  Status
		applied Index
	}
	err = n.runInLoop(ctx, func(e *Engine, _ time.Duration) error {
		result.status, result.applied = e.Status()
		return nil
	})
	if err != nil {
		return Status{}, 0, err // the loop may still write to result
	}
	return result.status, result.applied, nil
}

// runInLoop runs f in the event loop and returns its error.
func (n *Node) runInLoop(ctx context.Context, f func(*Engine, time.Duration) error) error {
	errc := make(chan error, 1)
	err := n.inbox.call(call{
		run:  func(e *Engine, now time.Duration) { errc <- f(e, now) },
		drop: func(err error) { errc <- err },
	})
	if err != nil {
		return n.withCloseCause(err)
	}
	select {
	case err := <-errc:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// Done returns a channel that is closed when the node has been closed or has failed.
func (n *Node) Done() <-chan struct{} { return n.done }

// Err returns the error that made the node fail, or nil if it has not failed.
func (n *Node) Err() error {
	if err := n.err.Load(); err != nil {
		return *err
	}
	return nil
}

// withCloseCause adds the node's fatal error, if any, to ErrClosed.
func (n *Node) withCloseCause(err error) error {
	if cause := n.Err(); cause != nil && errors.Is(err, ErrClosed) {
		return fmt.Errorf("%w: %w", ErrClosed, cause)
	}
	return err
}

// Close stops the node, waits for its goroutines to exit, and closes the transport and the storage.
// Proposals in flight fail with ErrUnknown. Close does not transfer leadership; call Transfer first
// for that.
func (n *Node) Close() error {
	var err error
	n.closeOnce.Do(func() {
		close(n.stop)
		n.cancelSnapshots(ErrClosed)
		<-n.done
		err = n.opt.Transport.Close()
		n.snapshots.Wait()
		n.wg.Wait()
		err = errors.Join(err, n.opt.Storage.Close())
	})
	return err
}

// handler implements Handler for a Node.
type handler struct{ n *Node }

func (h handler) Receive(ms []Message) {
	h.n.inbox.receive(ms)
	if h.n.opt.FastPath.Inline {
		h.n.runInline(mayApply)
		return
	}
	h.n.inbox.signal()
}

func (h handler) Hint(hint Hint) {
	if hint.Refused { // nothing is listening on the peer's address
		h.n.post(func(e *Engine, now time.Duration) { e.core.PeerDown(now, hint.Peer) })
		return
	}
	h.n.suspect(hint.Peer, CauseConnectionLost)
}

// ReceiveSnapshot stages the snapshot in the state machine and then offers it to the engine.
func (h handler) ReceiveSnapshot(_ context.Context, header SnapshotHeader, r io.Reader) error {
	staged, err := h.n.opt.Machine.Restore(header.Mark, r)
	if err == nil {
		err = h.n.inbox.call(call{
			run:  func(e *Engine, now time.Duration) { e.OfferSnapshot(now, header, staged) },
			drop: func(error) { staged.Discard() },
		})
		if err != nil {
			staged.Discard()
		}
	}
	h.n.events.snapshotDone(header.From, false, err)
	return err
}
