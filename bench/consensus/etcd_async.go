package main

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// etcdAsync drives a raft.RawNode with asynchronous storage writes. The main loop drains the inbox
// and submits all pending proposals as one message. A second goroutine writes to the log with one
// fsync per batch, and a third applies committed entries.
type etcdAsync struct {
	*etcdComponents
	*stopper
	node       *raft.RawNode
	leaderFlag atomic.Bool
	inbox      *etcdInbox
	appends    *mailbox[*pb.Message]
	applies    *mailbox[*pb.Message]
	wg         sync.WaitGroup
}

func newEtcdAsync(p *etcdComponents, config *raft.Config) (etcdDriver, error) {
	config.AsyncStorageWrites = true
	node, err := raft.NewRawNode(config)
	if err != nil {
		return nil, err
	}
	d := &etcdAsync{
		etcdComponents: p, stopper: newStopper(), node: node, inbox: newEtcdInbox(),
		appends: newMailbox[*pb.Message](), applies: newMailbox[*pb.Message](),
	}
	d.wg.Go(d.loop)
	d.wg.Go(func() { d.runWorker(d.appends, d.persist) })
	d.wg.Go(func() { d.runWorker(d.applies, d.applyAll) })
	return d, nil
}

func (d *etcdAsync) propose(_ context.Context, data []byte) error {
	d.inbox.propose(data)
	return nil
}

func (d *etcdAsync) receive(ms []*pb.Message) { d.inbox.receive(ms) }

func (d *etcdAsync) isLeader() bool { return d.leaderFlag.Load() }

func (d *etcdAsync) loop() {
	tick := time.NewTicker(etcdTickInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			d.node.Tick()
		case <-d.inbox.wake:
		case <-d.stop:
			return
		}
		if err := d.processInbox(); err != nil {
			d.shutdown(err)
			return
		}
	}
}

func (d *etcdAsync) processInbox() error {
	messages, proposals := d.inbox.drain()
	for _, m := range messages {
		if err := d.node.Step(m); err != nil && !errors.Is(err, raft.ErrStepPeerNotFound) {
			return err
		}
	}
	if len(proposals) > 0 {
		entries := make([]pb.Entry, len(proposals))
		list := make([]*pb.Entry, len(proposals))
		for i, data := range proposals {
			entries[i].Data = data
			list[i] = &entries[i]
		}
		err := d.node.Step(&pb.Message{Type: new(pb.MsgProp), From: new(d.id), Entries: list})
		if err != nil {
			return err
		}
	}
	for d.node.HasReady() {
		d.handleReady(d.node.Ready())
	}
	return nil
}

func (d *etcdAsync) handleReady(rd raft.Ready) {
	if rd.SoftState != nil {
		d.leaderFlag.Store(rd.RaftState == raft.StateLeader)
	}
	peers := rd.Messages[:0]
	for _, m := range rd.Messages {
		switch m.GetTo() {
		case raft.LocalAppendThread:
			d.appends.put(m)
		case raft.LocalApplyThread:
			d.applies.put(m)
		default:
			peers = append(peers, m)
		}
	}
	d.network.send(peers)
}

// runWorker is the loop of the append and apply goroutines. It passes the queued messages to work
// in batches, in order.
func (d *etcdAsync) runWorker(box *mailbox[*pb.Message], work func([]*pb.Message) error) {
	for {
		select {
		case <-box.wake:
		case <-d.stop:
			return
		}
		ms := box.drain()
		if len(ms) == 0 {
			continue
		}
		if err := work(ms); err != nil {
			d.shutdown(err)
			return
		}
		d.respond(ms)
	}
}

// respond delivers the responses attached to ms. It must be called after ms has been processed.
func (d *etcdAsync) respond(ms []*pb.Message) {
	var local, peers []*pb.Message
	for _, m := range ms {
		for _, r := range m.GetResponses() {
			if r.GetTo() == d.id {
				local = append(local, r)
			} else {
				peers = append(peers, r)
			}
		}
	}
	d.network.send(peers)
	d.inbox.receive(local)
}

func (d *etcdAsync) persist(ms []*pb.Message) error {
	var hardState *pb.HardState
	var entries []*pb.Entry
	flush := false
	for _, m := range ms {
		if m.Term != nil {
			hardState = &pb.HardState{Term: m.Term, Vote: m.Vote, Commit: m.Commit}
		}
		if len(m.GetEntries()) > 0 && len(entries) > 0 &&
			m.GetEntries()[0].GetIndex() <= entries[len(entries)-1].GetIndex() {
			// This message overwrites entries in the current batch, so write the batch first.
			if err := d.write(hardState, entries, true); err != nil {
				return err
			}
			entries = nil
		}
		entries = append(entries, m.GetEntries()...)
		flush = flush || len(m.GetResponses()) > 0
	}
	return d.write(hardState, entries, flush)
}

func (d *etcdAsync) write(hardState *pb.HardState, entries []*pb.Entry, flush bool) error {
	if err := d.log.save(hardState, entries, flush); err != nil {
		return err
	}
	return d.memory.Append(entries)
}

func (d *etcdAsync) applyAll(ms []*pb.Message) error {
	isLeader := d.leaderFlag.Load()
	for _, m := range ms {
		if err := d.machine.apply(m.GetEntries(), isLeader); err != nil {
			return err
		}
	}
	return nil
}

func (d *etcdAsync) close() {
	d.shutdown(nil)
	d.wg.Wait()
}

// mailbox is an unbounded queue that is drained in batches.
type mailbox[T any] struct {
	wake chan struct{} // capacity 1

	mu    sync.Mutex // guards items
	items []T
}

func newMailbox[T any]() *mailbox[T] { return &mailbox[T]{wake: make(chan struct{}, 1)} }

func (b *mailbox[T]) put(items ...T) {
	if len(items) == 0 {
		return
	}
	b.mu.Lock()
	b.items = append(b.items, items...)
	b.mu.Unlock()
	notify(b.wake)
}

func (b *mailbox[T]) drain() []T {
	b.mu.Lock()
	defer b.mu.Unlock()
	items := b.items
	b.items = nil
	return items
}

func (b *mailbox[T]) len() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.items)
}

func notify(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// etcdInbox queues incoming messages and proposals for the main loop.
type etcdInbox struct {
	wake chan struct{} // capacity 1

	mu        sync.Mutex // guards the fields below
	messages  []*pb.Message
	proposals [][]byte
}

func newEtcdInbox() *etcdInbox { return &etcdInbox{wake: make(chan struct{}, 1)} }

func (b *etcdInbox) receive(ms []*pb.Message) {
	b.mu.Lock()
	b.messages = append(b.messages, ms...)
	b.mu.Unlock()
	notify(b.wake)
}

func (b *etcdInbox) propose(data []byte) {
	b.mu.Lock()
	b.proposals = append(b.proposals, data)
	b.mu.Unlock()
	notify(b.wake)
}

func (b *etcdInbox) drain() (messages []*pb.Message, proposals [][]byte) {
	b.mu.Lock()
	defer b.mu.Unlock()
	messages, proposals = b.messages, b.proposals
	b.messages, b.proposals = nil, nil
	return messages, proposals
}
