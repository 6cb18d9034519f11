package raft

import (
	"context"
	"errors"
	"fmt"
	"math"
	"runtime"
	"time"
)

// slowWrite is when a write to the log is worth telling.
const slowWrite = 500 * time.Millisecond

// turns is the state between two turns of the engine. It belongs to the goroutine that has taken it out of Node.idle, and so does the engine.
type turns struct {
	in        inputs
	proposals []*Request
	batch     batcher
	timer     *time.Timer
	armed     time.Duration // when timer fires
}

// loop takes a turn whenever there is input or a deadline; ctx ends the streams that turns start.
func (n *Node) loop(ctx context.Context) {
	defer close(n.done)
	defer n.shut()
	timer := time.NewTimer(0)
	defer timer.Stop()
	t := &turns{timer: timer}
	for n.engine.fatal == nil {
		n.idle <- t
		select {
		case <-n.stop:
			if <-n.idle; n.engine.fatal == nil {
				return
			}
			continue // a lane's turn has failed first
		case <-n.inbox.wake:
		case <-timer.C:
		}
		if n.busy.Load() {
			runtime.Gosched() // those who were just answered are about to propose again: one batch instead of many
		}
		n.turn(ctx, <-n.idle)
	}
	err := n.engine.fatal
	n.err.Store(&err)
	n.events.failed(err)
	n.cancel(err)
}

// finish is report for the jobs that every entry needs. If no turn is in progress, the lane takes one itself instead of waking the loop.
func (n *Node) finish(ctx context.Context, f func(*Engine, time.Duration)) {
	select {
	case t := <-n.idle:
		_ = n.inbox.add(call{run: f}) // only the loop closes the inbox, and then keeps t
		if n.turn(ctx, t); n.engine.fatal != nil {
			n.inbox.signal()
		}
		n.idle <- t
	default:
		n.report(f)
	}
}

// turn passes the inbox to the engine and hands out the work. It runs no code of the user's but Waiter.Proposed, and never waits.
func (n *Node) turn(ctx context.Context, t *turns) {
	if n.engine.fatal != nil {
		return
	}
	t.in = n.inbox.take(t.in)
	now := n.now() // after the messages were taken: none of them may count as later than it came
	unanswered := n.engine.unanswered()
	n.feed(t.in, now)
	if unanswered > 0 && n.engine.unanswered() == 0 {
		waiting, _ := n.inbox.waiting(t.batch.want)
		t.batch.answered(now, waiting+unanswered)
	}
	if now >= n.batchDue(t, now) {
		n.propose(t, now)
	}
	if now >= n.engine.Deadline() {
		n.engine.Wake(now)
	}
	n.do(ctx, n.engine.Turn(now))
	n.busy.Store(n.engine.unanswered() > 0)
	if due := min(n.engine.Deadline(), n.batchDue(t, now)); due < t.armed || now >= t.armed {
		t.armed = min(due, now+time.Hour)
		t.timer.Reset(t.armed - now)
	}
}

func (n *Node) now() time.Duration { return time.Since(n.start) }

func (n *Node) feed(in inputs, now time.Duration) {
	n.engine.Receive(now, in.messages)
	for _, c := range in.calls {
		c.run(n.engine, now)
	}
	for _, r := range in.reads {
		n.engine.Read(now, r)
	}
}

// batchDue returns when the proposals in the inbox go to the engine.
func (n *Node) batchDue(t *turns, now time.Duration) time.Duration {
	waiting, bytes := n.inbox.waiting(t.batch.want)
	switch {
	case waiting == 0:
		return math.MaxInt64
	case bytes >= maxGathered || n.engine.at.Role != Leader:
		return now
	}
	return max(t.batch.due(now, waiting), n.engine.diskDue())
}

func (n *Node) propose(t *turns, now time.Duration) {
	t.proposals = n.inbox.takeProposals(t.proposals)
	for _, r := range t.proposals {
		n.engine.Propose(now, r)
	}
	clear(t.proposals)
	if n.engine.unanswered() > 0 {
		t.batch.begin(now)
	}
}

// do hands out the work of a turn.
func (n *Node) do(ctx context.Context, w Work) {
	if len(w.Send) > 0 {
		n.opt.Transport.Send(w.Send)
	}
	switch {
	case len(w.Write) > 0:
		n.disk.jobs <- func() { n.write(ctx, w.Write, w.Idle) }
	case w.Compact > 0:
		n.disk.jobs <- func() { n.compact(w.Compact) }
	}
	switch {
	case w.Apply.Last > 0:
		n.apply.jobs <- func() { n.applyEntries(ctx, w.Apply) }
	case w.Install != nil:
		n.apply.jobs <- func() { n.commitInstall(w.Install) }
	}
	for _, f := range w.Fetches {
		n.read.put(func() { n.fetch(f) })
	}
	for _, o := range w.Snapshots {
		n.snapshots.Go(func() { n.sendSnapshot(ctx, o) })
	}
	for _, made := range w.Discard {
		n.snapshots.Go(made.Discard)
	}
	n.answer(w.Done)
	if w.Standing != nil {
		n.opt.Transport.SetPeers(n.engine.Config().Peers())
		n.events.standing(*w.Standing)
	}
}

func (n *Node) answer(done []*Request) {
	for _, r := range done {
		if r.waiter == nil {
			r.done <- struct{}{} // has room for one
			continue
		}
		r.waiter.Proposed(Result{r.At, r.Result}, r.Err)
		n.release(r)
	}
}

// shut lets the goroutines of the lanes end, and answers whoever still waits.
func (n *Node) shut() {
	closed := n.closedBy(ErrClosed)
	in := n.inbox.close()
	for _, r := range append(n.inbox.takeProposals(nil), in.reads...) {
		r.Err = closed
		n.answer([]*Request{r})
	}
	for _, c := range in.calls {
		if c.drop != nil {
			c.drop(closed)
		}
	}
	requests, made := n.engine.abandon(closed)
	n.answer(requests)
	if made != nil {
		n.snapshots.Go(made.Discard)
	}
	n.disk.close()
	n.apply.close()
	n.read.close()
}

func (n *Node) write(ctx context.Context, ws []Write, idle bool) {
	var err error
	if !idle {
		began := time.Now()
		err = n.opt.Storage.Write(ws)
		if took := time.Since(began); took > slowWrite {
			n.events.slow(took)
		}
	}
	if err == nil {
		for _, w := range ws {
			if len(w.Then) > 0 {
				n.opt.Transport.Send(w.Then)
			}
		}
	}
	if refused := retryable(err) != nil; refused != n.refused && (refused || err == nil) {
		n.refused = refused
		n.events.refused(err)
	}
	var durable Index
	if n.refused {
		durable = n.opt.Machine.Mark().Index // what the machine no longer needs can make room
	}
	n.finish(ctx, func(e *Engine, now time.Duration) {
		e.Durable(durable)
		e.WriteDone(now, err)
	})
}

func (n *Node) compact(upTo Index) {
	base, err := n.opt.Storage.Compact(upTo)
	n.report(func(e *Engine, _ time.Duration) { e.CompactDone(base, err) })
}

// report tells the loop; a node that has closed needs to know nothing.
func (n *Node) report(f func(*Engine, time.Duration)) { _ = n.inbox.call(call{run: f}) }

func (n *Node) applyEntries(ctx context.Context, job ApplyJob) {
	entries := job.Entries
	if entries == nil {
		var err error
		if entries, err = n.opt.Storage.Read(job.First, job.Last, job.MaxBytes); err != nil {
			n.report(func(e *Engine, _ time.Duration) { e.fail(fmt.Errorf("raft: read log: %w", err)) })
			return
		}
	}
	last := entries[len(entries)-1].Index()
	var failure error
	batch := Batch{
		Entries: entries, Results: make([]any, len(entries)), Config: job.Config(last), Fail: func(err error) { failure = err },
	}
	n.opt.Machine.Apply(batch)
	if failure != nil {
		n.report(func(e *Engine, _ time.Duration) { e.ApplyFailed(failure) })
		return
	}
	durable := n.opt.Machine.Mark().Index
	n.finish(ctx, func(e *Engine, _ time.Duration) {
		e.Durable(durable)
		e.ApplyDone(entries, batch.Results)
	})
}

func (n *Node) commitInstall(made Installation) {
	err := made.Commit()
	n.report(func(e *Engine, _ time.Duration) { e.InstallDone(err) })
}

func (n *Node) fetch(f Fetch) {
	entries, err := n.opt.Storage.Read(f.Lo, f.Hi, f.MaxBytes)
	n.report(func(e *Engine, now time.Duration) { e.FetchDone(now, f, entries, err) })
}

func (n *Node) sendSnapshot(ctx context.Context, o SnapshotOrder) {
	index, err := n.stream(ctx, o)
	n.events.snapshot(o.To, true, err)
	n.report(func(e *Engine, now time.Duration) { e.SnapshotDone(now, o, index, err) })
}

func (n *Node) stream(ctx context.Context, o SnapshotOrder) (Index, error) {
	s, err := n.opt.Machine.Snapshot()
	if err != nil {
		return 0, fmt.Errorf("take snapshot: %w", err)
	}
	mark := s.Mark()
	head := SnapshotHeader{From: n.opt.Core.ID, To: o.To, Term: o.Term, Session: o.Session, Mark: mark}
	err = n.opt.Transport.SendSnapshot(ctx, head, s)
	return mark.Index, errors.Join(err, s.Close())
}
