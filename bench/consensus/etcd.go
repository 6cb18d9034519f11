package main

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"go.etcd.io/raft/v3"
	pb "go.etcd.io/raft/v3/raftpb"
)

// These settings match the etcd server's configuration.
const (
	etcdTickInterval    = 100 * time.Millisecond
	etcdElectionTicks   = 10
	etcdMaxMessageBytes = 512 << 10
	etcdMaxInflight     = 512

	// etcdRetainedEntries is the number of applied entries kept in memory for slow followers. The
	// log is compacted when it reaches twice this size.
	etcdRetainedEntries = 50_000
)

// etcdDriver runs one etcd-io/raft node.
type etcdDriver interface {
	propose(ctx context.Context, data []byte) error
	// receive delivers messages from a peer or from the node's local storage.
	receive(ms []*pb.Message)
	isLeader() bool
	err() error
	close()
}

// etcdCluster runs go.etcd.io/raft. The library provides no log or transport, so this package
// implements them.
type etcdCluster struct {
	nodes     [numNodes]*etcdComponents
	drivers   []etcdDriver
	leader    etcdDriver
	proposals *etcdProposals
}

// etcdComponents holds the components of one node that a driver uses.
type etcdComponents struct {
	id      uint64
	log     *etcdLog
	memory  *raft.MemoryStorage
	network *etcdNetwork
	machine *etcdMachine
}

func startEtcd(
	newDriver func(*etcdComponents, *raft.Config) (etcdDriver, error),
) func(context.Context, clusterConfig) (cluster, error) {
	return func(ctx context.Context, s clusterConfig) (cluster, error) {
		c := &etcdCluster{proposals: newEtcdProposals(s.proposers)}
		err := c.start(s, newDriver)
		if err == nil {
			err = poll(ctx, "leader", c.findLeader)
		}
		if err != nil {
			return nil, errors.Join(err, c.close())
		}
		return c, nil
	}
}

func (c *etcdCluster) start(s clusterConfig, newDriver func(*etcdComponents, *raft.Config) (etcdDriver, error)) error {
	var addresses [numNodes]string
	for i := range numNodes {
		l, err := new(net.ListenConfig).Listen(context.Background(), "tcp", "127.0.0.1:0")
		if err != nil {
			return err
		}
		log, err := openEtcdLog(s.nodeDir(i))
		if err != nil {
			return errors.Join(err, l.Close())
		}
		addresses[i] = l.Addr().String()
		c.nodes[i] = &etcdComponents{
			id: uint64(i + 1), log: log, memory: raft.NewMemoryStorage(), network: newEtcdNetwork(uint64(i+1), l),
			machine: &etcdMachine{machine: s.machines[i], proposals: c.proposals},
		}
	}
	for _, p := range c.nodes {
		snapshot := &pb.Snapshot{Metadata: &pb.SnapshotMetadata{
			Index: new(uint64(1)), Term: new(uint64(1)), ConfState: &pb.ConfState{Voters: []uint64{1, 2, 3}},
		}}
		if err := p.memory.ApplySnapshot(snapshot); err != nil {
			return err
		}
		p.machine.memory = p.memory
		d, err := newDriver(p, &raft.Config{
			ID: p.id, ElectionTick: etcdElectionTicks, HeartbeatTick: 1, Storage: p.memory, Applied: 1,
			MaxSizePerMsg: etcdMaxMessageBytes, MaxInflightMsgs: etcdMaxInflight,
			PreVote: true, CheckQuorum: true, Logger: nopRaftLogger{},
		})
		if err != nil {
			return err
		}
		c.drivers = append(c.drivers, d)
		p.network.start(addresses, d.receive)
	}
	return nil
}

func (c *etcdCluster) findLeader() (bool, error) {
	for _, d := range c.drivers {
		if err := d.err(); err != nil {
			return false, err
		}
		if d.isLeader() {
			c.leader = d
			return true, nil
		}
	}
	return false, nil
}

func (c *etcdCluster) propose(ctx context.Context, proposer int, command []byte) error {
	if err := c.leader.propose(ctx, append([]byte(nil), command...)); err != nil {
		return err
	}
	const timeout = 10 * time.Second
	timer := c.proposals.timers[proposer]
	timer.Reset(timeout)
	select {
	case <-c.proposals.done[proposer]:
		return nil
	case <-timer.C:
		return fmt.Errorf("proposal timed out after %v", timeout)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (c *etcdCluster) close() error {
	var errs []error
	for _, p := range c.nodes {
		if p != nil {
			p.network.close()
		}
	}
	for _, d := range c.drivers {
		d.close()
		errs = append(errs, d.err())
	}
	for _, p := range c.nodes {
		if p != nil {
			errs = append(errs, p.log.close())
		}
	}
	return errors.Join(errs...)
}

// etcdProposals holds a completion channel and a timer for each proposer. A proposer has at most
// one proposal in flight, so its index identifies the proposal.
type etcdProposals struct {
	done   []chan struct{}
	timers []*time.Timer
}

func newEtcdProposals(n int) *etcdProposals {
	w := &etcdProposals{}
	for range n {
		w.done = append(w.done, make(chan struct{}, 1))
		w.timers = append(w.timers, time.NewTimer(time.Hour))
	}
	return w
}

// etcdMachine applies entries on one node. On the leader, it also notifies the proposers.
type etcdMachine struct {
	*machine
	memory    *raft.MemoryStorage
	proposals *etcdProposals
	compacted uint64 // index of the last compaction
}

func (m *etcdMachine) apply(entries []*pb.Entry, isLeader bool) error {
	m.mu.Lock()
	for _, e := range entries {
		if e.GetType() == pb.EntryNormal && len(e.GetData()) > 0 {
			m.add(e.GetData())
		}
	}
	m.mu.Unlock()
	if isLeader {
		for _, e := range entries {
			if len(e.GetData()) > 0 {
				notify(m.proposals.done[proposerOf(e.GetData())])
			}
		}
	}
	applied := entries[len(entries)-1].GetIndex()
	if applied < m.compacted+2*etcdRetainedEntries {
		return nil
	}
	m.compacted = applied - etcdRetainedEntries
	return m.memory.Compact(m.compacted)
}

// stopper signals a driver to stop and records the first cause.
type stopper struct {
	stop  chan struct{}
	once  sync.Once
	mu    sync.Mutex // guards cause
	cause error
}

func newStopper() *stopper { return &stopper{stop: make(chan struct{})} }

// shutdown stops the driver. A nil err indicates a normal shutdown.
func (s *stopper) shutdown(err error) {
	s.once.Do(func() {
		s.mu.Lock()
		s.cause = err
		s.mu.Unlock()
		close(s.stop)
	})
}

func (s *stopper) err() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cause
}

// nopRaftLogger is a raft.Logger that discards everything except fatal errors and panics.
type nopRaftLogger struct{}

func (nopRaftLogger) Debug(...any)            {}
func (nopRaftLogger) Debugf(string, ...any)   {}
func (nopRaftLogger) Info(...any)             {}
func (nopRaftLogger) Infof(string, ...any)    {}
func (nopRaftLogger) Warning(...any)          {}
func (nopRaftLogger) Warningf(string, ...any) {}
func (nopRaftLogger) Error(...any)            {}
func (nopRaftLogger) Errorf(string, ...any)   {}
func (nopRaftLogger) Fatal(v ...any)          { panic(fmt.Sprint(v...)) }
func (nopRaftLogger) Fatalf(f string, v ...any) {
	panic(fmt.Sprintf(f, v...))
}
func (nopRaftLogger) Panic(v ...any) { panic(fmt.Sprint(v...)) }
func (nopRaftLogger) Panicf(f string, v ...any) {
	panic(fmt.Sprintf(f, v...))
}
