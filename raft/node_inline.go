package raft

import "time"

// maxInlineEntries is the size of the largest batch that is proposed or applied without a goroutine
// switch. Larger batches amortize the switch, and gain from running on another CPU.
const maxInlineEntries = 4

// FastPath holds optimizations that save goroutine switches and thread wakeups, but depend on the
// behavior of the Transport or the application. The zero value disables them.
//
// The functions are called in the event loop and must not block.
type FastPath struct {
	// Inline lets Node.Propose, Node.Submit and Handler.Receive run an iteration of the event loop
	// themselves if none is in progress. It requires a Transport whose Send and SetPeers methods
	// may be called from Handler.Receive, such as those of packages raft/tcp and raft/relay.
	Inline bool
	// CanApply reports whether StateMachine.Apply would apply a few entries without blocking. If
	// so, the leader applies such a batch on the goroutine that commits it. If Apply blocks anyway,
	// it delays the leader's log writes or the replies of one peer, and can cause an election.
	CanApply func() bool
	// ApplyDelay returns the argument for Engine.SetApplyDelay. It should return zero while the
	// application is waiting for the effects of entries.
	ApplyDelay func() time.Duration
	// WantsCommit returns the argument for Engine.SetWantsCommit.
	WantsCommit func() bool
}

// inlineMode limits the work that a goroutine may do in place of the event loop.
type inlineMode uint8

const (
	mayDispatch inlineMode = iota // send messages and start jobs
	mayComplete                   // also call Waiters
	mayApply                      // also apply a small batch
)

// postInline is like post, but runs the iteration on the calling goroutine if possible.
func (n *Node) postInline(mode inlineMode, f func(*Engine, time.Duration)) {
	if n.inbox.addCall(call{run: f}) == nil {
		n.runInline(mode)
	}
}

// runInline handles the inputs that the caller has queued. If no iteration is in progress, it runs
// one on the calling goroutine, which is cheaper than waking the loop.
func (n *Node) runInline(mode inlineMode) {
	var state *loopState
	select {
	case state = <-n.idleState:
	default:
		n.inbox.signal()
		return
	}
	var job ApplyJob
	if n.engine.fatalErr == nil {
		work := n.iterate(state)
		switch {
		case mode == mayDispatch && len(work.Done) > 0:
			// The caller of Submit may hold a lock that a Waiter needs.
			n.completeInLoop(work.Done)
			work.Done = nil
		case mode == mayApply && n.canApplyInline(work):
			job, work.Apply = work.Apply, ApplyJob{}
		}
		n.dispatch(work)
	}
	if n.engine.fatalErr != nil {
		n.inbox.signal()
	}
	n.idleState <- state
	// The loop state is released first, so that the loop can send heartbeats during Apply.
	if job.Last > 0 {
		n.applyEntries(job)
	}
}

// canApplyInline reports whether w has a small apply job, and no write that the job could delay.
// A follower never applies inline, because that would delay the leader's heartbeats to it.
func (n *Node) canApplyInline(w Work) bool {
	canApply, size := n.opt.FastPath.CanApply, len(w.Apply.Entries)
	return size > 0 && size <= maxInlineEntries && len(w.Write) == 0 && n.engine.softState.Role == Leader &&
		canApply != nil && canApply()
}

// completeInLoop completes requests in a later iteration, or when the node shuts down.
func (n *Node) completeInLoop(done []*Request) {
	// The call cannot fail. The loop closes the inbox only while it holds the loop state, and the
	// caller holds that state now.
	_ = n.inbox.call(call{
		run:  func(e *Engine, _ time.Duration) { e.work.Done = append(e.work.Done, done...) },
		drop: func(error) { n.complete(done) },
	})
}
