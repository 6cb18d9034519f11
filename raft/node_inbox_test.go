package raft

import (
	"errors"
	"testing"
)

// TestFullInboxKeepsVotesAndHeartbeats checks that an overloaded node drops log traffic first,
// which peers resend, and that it also limits the number of urgent messages.
func TestFullInboxKeepsVotesAndHeartbeats(t *testing.T) {
	b := inbox{wake: make(chan struct{}, 1)}
	flood := make([]Message, 1000)
	for i := range flood {
		flood[i] = Message{Body: Append{}}
	}
	for range 20 {
		b.receive(flood)
	}
	mixed := []Message{{Body: Append{}}, {Body: Vote{}}, {Body: Heartbeat{}}, {Body: AppendReply{}}}
	b.receive(mixed)
	var appends, votes, heartbeats int
	for _, m := range b.take(inputs{}).messages {
		switch m.Body.(type) {
		case Append, AppendReply:
			appends++
		case Vote:
			votes++
		case Heartbeat:
			heartbeats++
		}
	}
	if appends > maxInboxMessages || appends < maxInboxMessages-len(flood) || votes != 1 || heartbeats != 1 {
		t.Errorf("kept %d appends, %d votes and %d heartbeats; want at most %d, 1 and 1",
			appends, votes, heartbeats, maxInboxMessages)
	}
	for i := range flood {
		flood[i] = Message{Body: Heartbeat{}}
	}
	for range 40 {
		b.receive(flood)
	}
	if n := len(b.take(inputs{}).messages); n > 2*maxInboxMessages {
		t.Errorf("kept %d urgent messages, want at most %d", n, 2*maxInboxMessages)
	}
}

func TestFullInboxRejectsProposals(t *testing.T) {
	b := inbox{wake: make(chan struct{}, 1)}
	for range maxInboxProposals {
		if _, _, err := b.propose(&Request{}); err != nil {
			t.Fatal(err)
		}
	}
	if _, _, err := b.propose(&Request{}); !errors.Is(err, ErrBusy) {
		t.Errorf("proposal to a full inbox: got %v, want ErrBusy", err)
	}
	if _, _, err := b.propose(&Request{Proposal: Proposal{Term: 3, Own: true}}); err != nil {
		t.Errorf("leader's own proposal to a full inbox: got %v, want nil", err)
	}
}

// TestClosedInboxDropsMessages covers a failed node, whose transport keeps delivering messages
// until Close is called.
func TestClosedInboxDropsMessages(t *testing.T) {
	b := inbox{wake: make(chan struct{}, 1)}
	b.close()
	b.receive([]Message{{Body: Append{}}, {Body: Vote{}}})
	if n := len(b.queued.messages); n > 0 {
		t.Errorf("kept %d messages, want 0", n)
	}
}

// TestAbandonedReadsArePruned simulates a partitioned learner on which most reads time out.
func TestAbandonedReadsArePruned(t *testing.T) {
	w := readWaiters{}
	for i := range 100_000 {
		r := &Request{}
		r.abandoned.Store(i%100 > 0)
		w.awaitingLeader, w.awaitingApply = appendRead(w.awaitingLeader, r), appendRead(w.awaitingApply, r)
	}
	if h, r := len(w.awaitingLeader), len(w.awaitingApply); max(h, r) > 4096 || min(h, r) < 1000 {
		t.Errorf("kept %d and %d reads, want between 1000 and 4096 each", h, r)
	}
}
