package relay_test

import (
	"errors"
	"io"
	"slices"
	"strconv"
	"sync"
	"testing"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/memlog"
	"github.com/lockd/lockd/raft/memnet"
	"github.com/lockd/lockd/raft/rafttest"
	"github.com/lockd/lockd/raft/relay"
	"github.com/lockd/lockd/raft/tcp"
)

func TestConformance(t *testing.T) {
	withRelay := func(inner func(*testing.T, raft.PeerID) (raft.Transport, string)) rafttest.OpenTransport {
		return func(t *testing.T, id raft.PeerID) (raft.Transport, string) {
			t.Helper()
			tr, address := inner(t, id)
			return relay.New(tr, relay.Options{Self: id, Fewest: 1, Group: 2}), address
		}
	}
	t.Run("memnet", func(t *testing.T) {
		rafttest.TestTransport(t, func(*testing.T) rafttest.OpenTransport {
			net := memnet.New(1)
			return withRelay(func(_ *testing.T, id raft.PeerID) (raft.Transport, string) {
				return net.Transport(id), ""
			})
		})
	})
	t.Run("tcp", func(t *testing.T) {
		rafttest.TestTransport(t, func(*testing.T) rafttest.OpenTransport {
			return withRelay(func(t *testing.T, id raft.PeerID) (raft.Transport, string) {
				t.Helper()
				tr, err := tcp.New(tcp.Options{Cluster: [16]byte{1}, Self: id, Listen: "127.0.0.1:0"})
				if err != nil {
					t.Fatal(err)
				}
				return tr, tr.Addr().String()
			})
		})
	})
}

// recorder is a state machine that records the commands that it applies.
type recorder struct {
	mu       sync.Mutex // guards the field below
	commands []string
}

func (r *recorder) Apply(b raft.Batch) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, e := range b.Entries {
		if e.Kind() == raft.KindCommand {
			r.commands = append(r.commands, string(e.Data()))
		}
	}
}

func (*recorder) Mark() raft.SnapshotMeta          { return raft.SnapshotMeta{} }
func (*recorder) Snapshot() (raft.Snapshot, error) { return nil, errors.ErrUnsupported }
func (*recorder) Restore(raft.SnapshotMeta, io.Reader) (raft.Installation, error) {
	return nil, errors.ErrUnsupported
}

// TestReplicationWithAndWithoutRelays checks that eleven nodes apply the same commands in the same
// order in both modes.
func TestReplicationWithAndWithoutRelays(t *testing.T) {
	const nodes, commands = 11, 300
	want := make([]string, commands)
	for i := range want {
		want[i] = strconv.Itoa(i)
	}
	for _, minSize := range []int{nodes + 1, 1} {
		net := memnet.New(1)
		config := raft.Config{Voters: peers(nodes)[:3], Learners: peers(nodes)[3:]}
		var raftNodes []*raft.Node
		var recorders []*recorder
		var relays []*relay.Transport
		for _, p := range config.Peers() {
			log := memlog.New()
			if err := raft.Bootstrap(log, config); err != nil {
				t.Fatal(err)
			}
			tr := relay.New(net.Transport(p.ID), relay.Options{Self: p.ID, Fewest: minSize, Group: 4})
			r := &recorder{}
			node, err := raft.Start(raft.NodeOptions{
				Core:      raft.Options{ID: p.ID, Seed: uint64(p.ID.Node)},
				Storage:   log,
				Transport: tr,
				Machine:   r,
			})
			if err != nil {
				t.Fatal(err)
			}
			defer func() { _ = node.Close() }()
			raftNodes, recorders, relays = append(raftNodes, node), append(recorders, r), append(relays, tr)
		}
		if _, err := raftNodes[0].Read(t.Context()); err != nil { // waits for a leader
			t.Fatal(err)
		}
		s, _, err := raftNodes[0].Status(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		leader := s.Leader.Node - 1
		// Wait until the leader starts to use relays.
		for minSize == 1 && relays[leader].Stats().Relayed == 0 {
			if _, err := raftNodes[leader].Read(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		for _, command := range want {
			if _, err := raftNodes[leader].Propose(t.Context(), raft.Proposal{Data: []byte(command)}); err != nil {
				t.Fatal(err)
			}
		}
		for i, node := range raftNodes {
			if _, err := node.Read(t.Context()); err != nil {
				t.Fatal(err)
			}
			recorders[i].mu.Lock()
			if !slices.Equal(recorders[i].commands, want) {
				t.Errorf("Fewest %d: node %d applied the wrong commands (%d in total): %.100v",
					minSize, i+1, len(recorders[i].commands), recorders[i].commands)
			}
			recorders[i].mu.Unlock()
		}
		if relayed := relays[leader].Stats().Relayed; (relayed > 0) != (minSize == 1) {
			t.Errorf("Fewest %d: %d messages were relayed, want a nonzero count only if Fewest is 1", minSize, relayed)
		}
	}
}
