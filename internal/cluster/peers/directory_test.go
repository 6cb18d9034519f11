package peers_test

import (
	"context"
	"fmt"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/google/go-cmp/cmp"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/barenode"
	"github.com/lockd/lockd/raft"
)

// TestDirectoryFindsNodes checks that the directory discovers every member, including one that
// starts late, and invokes the change callback.
func TestDirectoryFindsNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := barenode.NewTrio()
		nodes := c.StartAll(t)
		changed := make(chan struct{}, 100)
		d := peers.NewDirectory(
			wire.Node{ID: uint64(nodes[0].Bootstrap.Identity.ID), Name: "n1", Address: "n1:7400", Voter: true}, "",
			nil)
		nodes[2].Close(t)
		d.SetConfig(raft.Config{Voters: nodes[0].Bootstrap.Voters})
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		wg.Go(func() {
			if err := d.Run(ctx, nodes[0].Bootstrap.Transport, func() { changed <- struct{}{} }); err != nil {
				t.Error(err)
			}
		})
		<-changed
		names := func() (list []string) {
			for _, n := range d.Nodes() {
				list = append(list, fmt.Sprintf("%s %s %v", n.Name, n.Address, n.Voter))
			}
			return list
		}
		if diff := cmp.Diff([]string{"n1 n1:7400 true", "n2 n2:7400 true"}, names()); diff != "" {
			t.Errorf("nodes (-want +got):\n%s", diff)
		}
		var started <-chan error
		nodes[2], started = c.StartNode(t.Context(), t, 2)
		barenode.MustStart(t, started)
		<-changed
		if n, ok := d.Lookup(nodes[2].Bootstrap.Identity.ID); !ok || n.Address != "n3:7400" || len(d.Nodes()) != 3 {
			t.Errorf("got late node %+v in %v, want n3:7400 among 3 nodes", n, names())
		}
		d.SetConfig(raft.Config{Voters: nodes[0].Bootstrap.Voters[:2]})
		if len(d.Nodes()) != 2 {
			t.Errorf("got nodes %v after removing n3, want 2 nodes", names())
		}
		cancel()
		wg.Wait()
		barenode.CloseAll(t, nodes...)
	})
}
