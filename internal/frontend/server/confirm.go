package server

import (
	"context"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// adviseFrom is the number of KeepAlives in one batch from which on their clients are advised to send the next ones together. To wake up for
// a KeepAlive costs a node more than to answer it.
const adviseFrom = 16

// held are answers that wait for an entry to be applied.
type held struct {
	index   uint64
	asked   time.Time // the round began later
	answers []answer
}

// answer is an answer to a KeepAlive, and whose it is.
type answer struct {
	to *client
	wire.KeepAliveAnswer
}

// Answers takes what the Keeper of this node, which leads, has answered: to other nodes it goes at once, to clients of this one when
// the read index is applied.
func (s *Server) Answers(clock time.Duration, answers []session.Answer) {
	for len(answers) > 0 {
		from, index := answers[0].From, answers[0].ReadIndex
		var confirmed []wire.Confirmation
		for len(answers) > 0 && answers[0].From == from && answers[0].ReadIndex == index && len(confirmed) < wire.DigestMax {
			a := &answers[0]
			confirmed = append(confirmed, wire.Confirmation{Life: a.Life, Number: a.Number, Verdict: wire.Verdict(a.Verdict)})
			answers = answers[1:]
		}
		s.keepAlives.decided(&wire.DigestAnswer{Batch: from, Index: index, Clock: clock, Confirmations: confirmed})
	}
}

// decided takes the answer of this node's own Keeper.
func (k *keepAlives) decided(m *wire.DigestAnswer) {
	k.mu.Lock()
	sent := k.batches[m.Batch]
	if sent == nil || sent.from == nil {
		k.mu.Unlock()
		k.answered(nil, m)
		return
	}
	done := min(len(m.Confirmations), sent.left)
	sent.left -= done
	k.open -= done
	if sent.left == 0 {
		delete(k.batches, m.Batch)
	}
	k.mu.Unlock()
	relayed := *m
	relayed.Batch = sent.number
	if err := sent.from.Send(&relayed, true); err != nil {
		k.server.o.Logger.Error("answers to KeepAlives do not fit a message", "error", err)
	}
}

// answered takes the answer to a batch that went over a link, or to this node's own Keeper. Only KeepAlives of that batch are
// answered: a later one of the same session was not confirmed by it.
func (k *keepAlives) answered(over *link, m *wire.DigestAnswer) {
	k.mu.Lock()
	sent := k.batches[m.Batch]
	if sent == nil || sent.from != nil || sent.to != over {
		k.mu.Unlock()
		return
	}
	h := held{index: m.Index, asked: sent.sent, answers: make([]answer, 0, len(m.Confirmations))}
	var cycle time.Duration
	if len(m.Confirmations) >= adviseFrom {
		cycle = digestEvery
	}
	for _, c := range m.Confirmations {
		if known, ok := sent.keepAlives[c.Life]; ok && known.number == c.Number {
			delete(sent.keepAlives, c.Life)
			k.open--
			h.answers = append(h.answers, answer{known.from, wire.KeepAliveAnswer{
				Life: c.Life, Number: c.Number, Verdict: c.Verdict, Index: m.Index, Clock: m.Clock, Cycle: cycle,
			}})
		}
	}
	if len(sent.keepAlives) == 0 {
		delete(k.batches, m.Batch)
	}
	k.confirm(m.Batch)
	k.mu.Unlock()
	if k.server.applied.Load() >= h.index {
		k.deliver(h)
		return
	}
	k.mu.Lock()
	if k.holding += len(h.answers); k.holding <= holdingMost {
		k.held = append(k.held, h)
	} else {
		k.holding -= len(h.answers) // they come again
	}
	k.mu.Unlock()
	signal(k.wake)
}

// confirm notes that a round began after this batch arrived; the caller holds mu.
func (k *keepAlives) confirm(number uint64) {
	k.confirmed = max(k.confirmed, number)
	k.unconfirmed = time.Time{}
	if len(k.pending) > 0 {
		k.unconfirmed = k.since
	}
	for i := len(k.order) - 1; i >= 0 && k.order[i] > k.confirmed; i-- {
		if later := k.batches[k.order[i]]; later != nil && later.from == nil {
			k.unconfirmed = later.first
		}
	}
	if !k.unconfirmed.IsZero() && !k.stopped {
		k.watch.Reset(max(0, quorumWait-time.Since(k.unconfirmed)))
	}
}

// run passes on answers when what they tell is applied, behind the events up to there.
func (k *keepAlives) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-k.wake:
		}
		k.mu.Lock()
		list := k.held
		k.held, k.holding = nil, 0
		k.mu.Unlock()
		for _, h := range list {
			if err := k.server.o.State.Wait(ctx, raft.Index(h.index)); err != nil {
				return // ctx has ended, or this node cannot go on
			}
			k.deliver(h)
		}
	}
}

// deliver sends keepalive responses and unsubscribes from sessions that have ended. It drops a
// renewal for a connection that may have missed a break; the client's next keepalive resubscribes.
func (k *keepAlives) deliver(h held) {
	k.server.fresh.note(h.asked)
	for i := range h.answers {
		a := &h.answers[i]
		if a.Verdict == wire.Renewed && !k.server.subscriptions.synced(a.to, a.Life.ID) {
			continue
		}
		a.to.tell(&a.KeepAliveAnswer)
		if a.Verdict == wire.Ended {
			k.server.subscriptions.unsubscribe(a.to, topic{session: a.Life.ID})
		}
	}
}

// look tells clients with sessions when KeepAlives have been waiting for a confirmed round too long, and again while it is so.
func (k *keepAlives) look() {
	k.mu.Lock()
	if k.stopped || k.unconfirmed.IsZero() {
		k.mu.Unlock()
		return
	}
	since := time.Since(k.unconfirmed)
	if since < quorumWait {
		k.watch.Reset(quorumWait - since)
		k.mu.Unlock()
		return
	}
	k.watch.Reset(quorumWait)
	k.mu.Unlock()
	if k.server.o.Events.NoQuorum != nil {
		k.server.o.Events.NoQuorum(since)
	}
	k.server.eachClient(func(c *client) {
		if k.server.subscriptions.names(c) {
			c.tell(&wire.NoQuorum{Since: since})
		}
	})
}
