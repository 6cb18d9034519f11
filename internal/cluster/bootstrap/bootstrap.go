package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/replication/replica"
	"github.com/lockd/lockd/internal/storage/incarnation"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

// How often the others are asked during a bootstrap, and how often the log names who is missing.
const (
	askSoonest = 50 * time.Millisecond
	askLatest  = time.Second
	sayMissing = 10 * time.Second
)

// ErrWiped is wrapped by the error of a node that would create a cluster of its own at an address
// where another cluster expects a member.
var ErrWiped = errors.New("this node was wiped")

// bootstrap opens the log and the Raft port of a node. A node without a log joins a running
// cluster, and creates one only if it finds none.
//
// It runs after nodestore.Identify, Store.OpenCheckpoint and replica.Open, and before raft.Start. A cluster's incarnation is in its state from its
// first entry on, also after a restore: nobody has to propose it, and nothing can be granted before.
type bootstrap struct {
	Options
	nodeStore nodestore.Store
	id        *nodestore.Identity
	gossip    *membership.Gossip    // nil: there is none
	request   *request              // of an operator: create a cluster of this node alone
	aborted   []nodestore.ClusterID // bootstraps that this node has coordinated, and aborted
	opened    time.Time             // when the Raft port was first opened
}

// Options say what a node begins with.
type Options struct {
	Participant *Participant
	Finder      *Finder
	State       *replica.Replica
	// Transport is what the Raft port is made of, but for Cluster, Self, Listener and Advertise.
	Transport  tcp.Options
	Listen     func(ctx context.Context, address string) (net.Listener, error)
	ListenRaft string
	Advertise  func(listens net.Addr) string // where others reach the Raft port
	Client     string                        // the address of the client port, for the others to know
	Build      string                        // for messages
	Logger     *slog.Logger

	NonVoter   bool        // the node stays a learner
	Expect     int         // creates a cluster once so many nodes have found each other; 0: none is created without being asked for
	TokenFloor uint64      // as in lockd.Config
	NoWait     bool        // after a restore: grant at once
	Waits      func(error) // is told why the node has no cluster yet
}

// Run brings a node into its cluster. It returns once all nodes that are needed have answered, or when ctx ends.
func Run(ctx context.Context, o Options) (*Result, error) {
	f := &bootstrap{Options: o, nodeStore: o.Participant.nodeStore, id: o.Participant.id, gossip: o.Participant.gossip}
	return f.run(ctx)
}

// Result is what Raft starts with.
type Result struct {
	Identity  nodestore.Identity
	Transport *tcp.Transport
	Address   string // of the transport, for other nodes
	Log       raft.Storage
	Voters    []raft.Peer
	Detail    peers.Detail // what the node reports about itself
	Monitor   *Monitor     // must run once Raft has started
}

// Close closes what Raft would have closed.
func (f *Result) Close() error { return errors.Join(f.Transport.Close(), f.Log.Close()) }

func (f *bootstrap) run(ctx context.Context) (_ *Result, err error) {
	p, err := f.open(ctx, f.ListenRaft)
	if err != nil {
		return nil, err
	}
	f.opened = time.Now()
	defer func() {
		if err != nil {
			err = errors.Join(err, p.transport.Close())
		}
		f.answerRequest(err) // nil: there is a cluster now
	}()
	if err := f.tellGossip(p.advertise); err != nil {
		return nil, err
	}
	voters, err := f.voters(ctx, p)
	if err != nil {
		return nil, err
	}
	done := &Result{Identity: *f.id, Transport: p.transport, Address: p.advertise, Voters: voters}
	done.Monitor = &Monitor{
		finder: f.Finder, participant: f.Participant, transport: p.transport, self: f.id.Peer(),
		cluster: f.id.Cluster(), log: f.Logger,
	}
	if !f.id.Bootstrapped && !f.id.Joins && len(f.id.Members) == 0 && f.State.AppliedIndex() == 0 {
		done.Monitor.probationEnd = time.Now().Add(probation)
	}
	if f.id.Bootstrapped {
		done.Log, done.Voters, err = f.openLog()
	} else {
		done.Log, err = f.createLog(voters)
		done.Identity = *f.id
	}
	if err != nil {
		return nil, err
	}
	done.Detail = f.tell(p.transport, done.Voters)
	return done, f.tellGossip(p.advertise)
}

// port is the Raft port of a node.
type port struct {
	transport *tcp.Transport
	advertise string
}

// open listens on the Raft port as a node of the cluster that the identity names.
func (f *bootstrap) open(ctx context.Context, address string) (*port, error) {
	listener, err := f.Listen(ctx, address)
	if err != nil {
		return nil, fmt.Errorf("listen on the Raft port: %w", err)
	}
	o := f.Transport
	o.Cluster, o.Self, o.Listener = f.id.Cluster(), f.id.Peer(), listener
	o.Events.Expected = f.Finder.recordCaller
	o.Advertise = f.Advertise(listener.Addr())
	t, err := tcp.New(o)
	if err != nil {
		return nil, errors.Join(err, listener.Close())
	}
	f.tell(t, nil)
	return &port{t, o.Advertise}, nil
}

// tell sets the answer to probes.
func (f *bootstrap) tell(t *tcp.Transport, voters []raft.Peer) peers.Detail {
	d := peers.Detail{
		Name: f.id.Name, Client: f.Client, Nonce: f.id.Nonce, Joins: f.id.Joins, NonVoter: f.NonVoter,
		Restored: f.id.Restored != nil,
	}
	for _, v := range voters {
		d.Voters = append(d.Voters, v.ID)
	}
	t.SetStatus(tcp.Status{Empty: !f.id.Bootstrapped, Detail: d.Encode()})
	return d
}

// tellGossip announces the address and the cluster, if any, of this node.
func (f *bootstrap) tellGossip(raftAddress string) error {
	if f.gossip == nil {
		return nil
	}
	return f.gossip.SetSelf(func(m *membership.Meta) {
		m.Raft, m.Joining = raftAddress, f.id.Joins && !f.id.Admitted
		if f.id.Bootstrapped {
			m.Cluster = f.id.Cluster()
		}
	})
}

// voters returns the voters of a new cluster. They are ignored if the node has a log.
func (f *bootstrap) voters(ctx context.Context, p *port) ([]raft.Peer, error) {
	switch {
	case f.id.Bootstrapped:
		return nil, nil
	case !f.id.Joins && len(f.id.Members) > 0:
		return f.formListed(ctx, p)
	case f.id.Alone():
		return []raft.Peer{{ID: f.id.Peer(), Address: p.advertise}}, f.awaitVacancy(ctx, p)
	case !f.id.ClusterID.IsZero():
		return nil, nil
	case len(f.Finder.wanted.Members) > 0:
		return nil, f.awaitCluster(ctx, p)
	default:
		return f.discover(ctx, p)
	}
}

// createLog creates the log of a node of a new cluster: with the first state on the node that creates the cluster, else empty.
func (f *bootstrap) createLog(voters []raft.Peer) (raft.Storage, error) {
	log, err := f.nodeStore.OpenLog(*f.id)
	if err != nil {
		return nil, err
	}
	if f.id.Bootstraps() {
		err = f.createCluster(log, voters)
	}
	if err == nil {
		err = f.Participant.commit()
	}
	if err != nil {
		return nil, errors.Join(err, log.Close())
	}
	return log, nil
}

// createCluster writes the cluster's first entry. It is in no log, but in the state that every node gets.
func (f *bootstrap) createCluster(log raft.Storage, voters []raft.Peer) error {
	if r := f.id.Restored; r != nil && f.State.AppliedIndex() < r.Index {
		return errors.Join(errors.New("the restored state is gone: move the data directory away and restore the snapshot again"), f.State.Damaged())
	}
	var newest uint64
	f.State.View(func(t *locktable.Table) { newest = t.Counter() })
	first, err := incarnation.Begin(f.id.Restored, max(f.TokenFloor, newest), time.Now())
	if err != nil {
		return fmt.Errorf("create the cluster: %w", err)
	}
	incarnation.SetCreator(first, f.id)
	if f.NoWait {
		first.Wait = 0
	}
	mark, err := f.State.Found(raft.Config{Voters: voters}, first)
	if err != nil {
		return err
	}
	f.Logger.Info("the cluster was created", slog.Uint64("entry", uint64(mark.Index)), slog.Uint64("token", first.Seed))
	return log.Write([]raft.Write{{Seq: 1, Reset: mark, Hard: raft.HardState{Term: mark.Term}}})
}

// openLog opens the log of a node that has one, and returns the voters in it.
func (f *bootstrap) openLog() (raft.Storage, []raft.Peer, error) {
	log, err := f.nodeStore.OpenLog(*f.id)
	if err != nil {
		return nil, nil, err
	}
	config, err := f.rejoin(log)
	if err != nil {
		return nil, nil, errors.Join(err, log.Close())
	}
	return log, config.Voters, nil
}

// rejoin returns the configuration in force in the log. A node that has lost its state has to get it from another one.
func (f *bootstrap) rejoin(log raft.Storage) (raft.Config, error) {
	state, err := log.Load()
	if err != nil {
		return raft.Config{}, err
	}
	config := state.Base.Config
	if n := len(state.Configs); n > 0 {
		if config, err = raft.DecodeConfig(state.Configs[n-1].Index(), state.Configs[n-1].Data()); err != nil {
			return raft.Config{}, err
		}
	}
	if f.State.Mark().Index >= state.Base.Index {
		return config, nil
	}
	if _, err := f.State.Recover(); err != nil {
		return raft.Config{}, err
	}
	lost := f.State.Mark().Index < state.Base.Index
	if lost && len(config.Voters) == 1 && config.IsVoter(f.id.Peer()) {
		return raft.Config{}, errors.Join(ErrStateLost, f.State.Damaged())
	}
	return config, nil
}

// ErrStateLost is the error of a node that is alone and has lost its state.
var ErrStateLost = errors.New("the state of this node is lost, there is no copy that its log continues, and no other node to get it " +
	"from: move the data directory aside, and restore a saved snapshot with \"lockd snapshot restore\"")

// ask calls try until it returns no error, or a fatal one. Every now and then it logs what it waits for.
func (f *bootstrap) ask(ctx context.Context, try func() (wait, fatal error)) error {
	pause := time.NewTimer(0)
	defer pause.Stop()
	<-pause.C
	var said time.Time
	for every := askSoonest; ; every = min(2*every, askLatest) {
		wait, fatal := try()
		if wait == nil || fatal != nil {
			return fatal
		}
		f.Waits(wait)
		if now := time.Now(); now.Sub(said) >= sayMissing && !errors.Is(wait, errListening) {
			f.Logger.Info("the cluster is not complete yet", slog.Any("wait", wait))
			said = now
		}
		pause.Reset(every)
		if errors.Is(wait, errListening) {
			pause.Reset(max(askSoonest, listenTime-time.Since(f.opened)))
		}
		select {
		case <-pause.C:
		case w := <-f.Participant.requests:
			f.answerRequest(errors.New("a newer request to create a cluster has replaced this one"))
			f.request = &w
		case <-ctx.Done():
			return fmt.Errorf("%w, while the cluster was not complete: %w", context.Cause(ctx), wait)
		}
	}
}
