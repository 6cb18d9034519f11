package raft

import (
	"sync"
	"time"
)

const (
	// maxInboxMessages is the queue length above which log traffic is dropped. Peers resend it.
	maxInboxMessages = 8192
	// maxInboxProposals is the queue length above which proposals fail with ErrBusy.
	maxInboxProposals = 1 << 16
	// maxBatchBytes is the total size of queued proposals that ends the wait for a batch.
	maxBatchBytes = 1 << 20
)

// inbox queues the inputs of the event loop. Each iteration takes all of them, except that
// proposals may stay queued to form a batch.
type inbox struct {
	wake chan struct{} // capacity 1

	mu            sync.Mutex // guards the fields below
	closed        bool
	queued        inputs
	proposals     []*Request
	proposalBytes int // total size of the queued proposals
	// wakeThreshold is the number of queued proposals at which to wake the loop. The first proposal
	// always wakes it.
	wakeThreshold int
}

// inputs holds the inputs of one loop iteration, other than proposals.
type inputs struct {
	messages []Message
	reads    []*Request
	calls    []call
}

// call is a function to run in the event loop. If the node closes first, run is never called, and
// drop is called if it is not nil.
type call struct {
	run  func(*Engine, time.Duration)
	drop func(error)
}

// receive queues messages without waking the loop.
func (b *inbox) receive(ms []Message) {
	b.mu.Lock()
	defer b.mu.Unlock()
	switch {
	case b.closed: // drop the messages
	case len(b.queued.messages)+len(ms) <= maxInboxMessages:
		b.queued.messages = append(b.queued.messages, ms...)
	default:
		for _, m := range ms {
			if m.Urgent() && len(b.queued.messages) < 2*maxInboxMessages {
				b.queued.messages = append(b.queued.messages, m)
			}
		}
	}
}

// propose queues r. It reports whether the caller must start an iteration, and returns the expected
// size of the batch that r will join.
func (b *inbox) propose(r *Request) (wake bool, batchSize int, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := b.checkOpen(); err != nil {
		return false, 0, err
	}
	if len(b.proposals) >= maxInboxProposals && !r.Proposal.Own {
		return false, 0, ErrBusy
	}
	b.proposals = append(b.proposals, r)
	b.proposalBytes += len(r.Proposal.Data)
	wake = len(b.proposals) == 1 || len(b.proposals) == b.wakeThreshold || b.proposalBytes >= maxBatchBytes
	return wake, max(len(b.proposals), b.wakeThreshold), nil
}

func (b *inbox) read(r *Request) error {
	b.mu.Lock()
	err := b.checkOpen()
	if err == nil {
		b.queued.reads = append(b.queued.reads, r)
	}
	b.mu.Unlock()
	b.signal()
	return err
}

// call queues c and wakes the loop. If it returns an error, neither of c's functions is called.
func (b *inbox) call(c call) error {
	defer b.signal()
	return b.addCall(c)
}

// addCall is like call but does not wake the loop.
func (b *inbox) addCall(c call) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	err := b.checkOpen()
	if err == nil {
		b.queued.calls = append(b.queued.calls, c)
	}
	return err
}

// checkOpen returns ErrClosed if the inbox is closed. b.mu must be held.
func (b *inbox) checkOpen() error {
	if b.closed {
		return ErrClosed
	}
	return nil
}

func (b *inbox) signal() {
	select {
	case b.wake <- struct{}{}:
	default: // a wakeup is already pending
	}
}

// take returns the queued inputs. The caller passes the result of the previous call as old, whose
// slices are reused as the new queues.
func (b *inbox) take(old inputs) inputs {
	clear(old.messages)
	clear(old.reads)
	clear(old.calls)
	b.mu.Lock()
	defer b.mu.Unlock()
	in := b.queued
	b.queued = inputs{old.messages[:0], old.reads[:0], old.calls[:0]}
	return in
}

// queuedProposals returns the number and total size of the queued proposals. It also arranges for
// the loop to be woken when their number reaches wakeThreshold.
func (b *inbox) queuedProposals(wakeThreshold int) (proposals, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.wakeThreshold = wakeThreshold
	return len(b.proposals), b.proposalBytes
}

// takeProposals returns the queued proposals and reuses old as the new queue.
func (b *inbox) takeProposals(old []*Request) []*Request {
	b.mu.Lock()
	defer b.mu.Unlock()
	list := b.proposals
	b.proposals, b.proposalBytes = old[:0], 0
	return list
}

// close rejects all further inputs and returns the ones that are still queued, except proposals.
func (b *inbox) close() inputs {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	in := b.queued
	b.queued = inputs{}
	return in
}
