package raft

import (
	"sync"
	"time"
)

// Limits of a node's inbox.
const (
	maxInboxMessages  = 8192    // beyond, log traffic is dropped; peers send it again
	maxInboxProposals = 1 << 16 // beyond, ErrBusy
	maxGathered       = 1 << 20 // bytes of proposals that wait for each other
)

// inbox gathers what comes in for the loop; a turn takes all of it at once, but proposals may stay to form a batch.
type inbox struct {
	wake chan struct{} // has room for one

	mu        sync.Mutex // guards the fields below
	closed    bool
	next      inputs
	proposals []*Request
	bytes     int // of proposals
	enough    int // the first proposal wakes the loop, and the one that makes so many
}

// inputs are what one turn of the loop takes in.
type inputs struct {
	messages []Message
	reads    []*Request
	calls    []call
}

// call is code for the loop to run. If the node closes first, drop is called instead, unless it is nil.
type call struct {
	run  func(*Engine, time.Duration)
	drop func(error)
}

func (b *inbox) receive(ms []Message) {
	b.mu.Lock()
	switch {
	case b.closed: // nobody will take them
	case len(b.next.messages)+len(ms) <= maxInboxMessages:
		b.next.messages = append(b.next.messages, ms...)
	default:
		for _, m := range ms {
			if m.Urgent() && len(b.next.messages) < 2*maxInboxMessages {
				b.next.messages = append(b.next.messages, m)
			}
		}
	}
	b.mu.Unlock()
	b.signal()
}

func (b *inbox) propose(r *Request) error {
	b.mu.Lock()
	err := b.accepts()
	if err == nil && len(b.proposals) >= maxInboxProposals && !r.Proposal.Own {
		err = ErrBusy
	}
	if err == nil {
		b.proposals = append(b.proposals, r)
		b.bytes += len(r.Proposal.Data)
	}
	wake := len(b.proposals) == 1 || len(b.proposals) == b.enough || b.bytes >= maxGathered
	b.mu.Unlock()
	if wake {
		b.signal()
	}
	return err
}

func (b *inbox) read(r *Request) error {
	b.mu.Lock()
	err := b.accepts()
	if err == nil {
		b.next.reads = append(b.next.reads, r)
	}
	b.mu.Unlock()
	b.signal()
	return err
}

// call lets the loop run c. On an error neither of its functions is called.
func (b *inbox) call(c call) error {
	defer b.signal()
	return b.add(c)
}

// add is call without waking the loop.
func (b *inbox) add(c call) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	err := b.accepts()
	if err == nil {
		b.next.calls = append(b.next.calls, c)
	}
	return err
}

// accepts is called with mu held.
func (b *inbox) accepts() error {
	if b.closed {
		return ErrClosed
	}
	return nil
}

func (b *inbox) signal() {
	select {
	case b.wake <- struct{}{}:
	default: // a wake-up is on its way
	}
}

// take swaps what has gathered for the emptied lists of the turn before.
func (b *inbox) take(old inputs) inputs {
	clear(old.messages)
	clear(old.reads)
	clear(old.calls)
	b.mu.Lock()
	defer b.mu.Unlock()
	in := b.next
	b.next = inputs{old.messages[:0], old.reads[:0], old.calls[:0]}
	return in
}

// waiting returns the number and the size of the proposals, and asks for a wake-up when there are enough.
func (b *inbox) waiting(enough int) (proposals, bytes int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.enough = enough
	return len(b.proposals), b.bytes
}

// takeProposals is take for the proposals alone.
func (b *inbox) takeProposals(old []*Request) []*Request {
	b.mu.Lock()
	defer b.mu.Unlock()
	list := b.proposals
	b.proposals, b.bytes = old[:0], 0
	return list
}

// close refuses all that comes later and returns the inputs that were not taken.
func (b *inbox) close() inputs {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.closed = true
	in := b.next
	b.next = inputs{}
	return in
}
