package main

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// etcdSync drives a raft.Node in the same way as an etcd server. One loop handles each Ready and
// passes committed entries to an apply goroutine. The leader sends messages before persisting
// entries, and followers send them afterward.
type etcdSync struct {
	*etcdComponents
	*stopper
	node       raft.Node
	leaderFlag atomic.Bool
	apply      chan []*pb.Entry
	wg         sync.WaitGroup
}

func newEtcdSync(p *etcdComponents, config *raft.Config) (etcdDriver, error) {
	const maxPending = 128 // batches waiting to be applied
	d := &etcdSync{
		etcdComponents: p,
		stopper:        newStopper(),
		node:           raft.RestartNode(config),
		apply:          make(chan []*pb.Entry, maxPending),
	}
	d.wg.Go(d.loop)
	d.wg.Go(d.applyLoop)
	return d, nil
}

func (d *etcdSync) propose(ctx context.Context, data []byte) error { return d.node.Propose(ctx, data) }

func (d *etcdSync) receive(ms []*pb.Message) {
	for _, m := range ms {
		_ = d.node.Step(context.Background(), m) // fails only if the node is stopping
	}
}

func (d *etcdSync) isLeader() bool { return d.leaderFlag.Load() }

func (d *etcdSync) loop() {
	defer d.node.Stop()
	defer close(d.apply)
	tick := time.NewTicker(etcdTickInterval)
	defer tick.Stop()
	for {
		select {
		case <-tick.C:
			d.node.Tick()
		case rd := <-d.node.Ready():
			if err := d.handleReady(rd); err != nil {
				d.shutdown(err)
				return
			}
			d.node.Advance()
		case <-d.stop:
			return
		}
	}
}

func (d *etcdSync) handleReady(rd raft.Ready) error {
	if rd.SoftState != nil {
		d.leaderFlag.Store(rd.RaftState == raft.StateLeader)
	}
	isLeader := d.leaderFlag.Load()
	if len(rd.CommittedEntries) > 0 {
		d.apply <- rd.CommittedEntries
	}
	if isLeader {
		d.network.send(rd.Messages)
	}
	if err := d.log.save(rd.HardState, rd.Entries, rd.MustSync); err != nil {
		return err
	}
	if err := d.memory.Append(rd.Entries); err != nil {
		return err
	}
	if !isLeader {
		d.network.send(rd.Messages)
	}
	return nil
}

func (d *etcdSync) applyLoop() {
	for entries := range d.apply {
		if err := d.machine.apply(entries, d.leaderFlag.Load()); err != nil {
			d.shutdown(err)
		}
	}
}

func (d *etcdSync) close() {
	d.shutdown(nil)
	d.wg.Wait()
}
