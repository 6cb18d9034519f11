package bootstrap_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/barenode"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
	"github.com/lockd/lockd/session"
)

// TestBootstrapInAnyStartOrder checks that a cluster is created once its last node starts, that all
// nodes have the same incarnation from the first entry, and that the state survives a restart of
// all nodes.
func TestBootstrapInAnyStartOrder(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 0, 2}} {
		synctest.Test(t, func(t *testing.T) {
			c := barenode.NewTrio()
			nodes := make([]*barenode.Node, 3)
			started := make([]<-chan error, 3)
			for n, i := range order {
				nodes[i], started[i] = c.StartNode(t.Context(), t, i)
				time.Sleep(3 * time.Second)
				synctest.Wait()
				for j := range started {
					if n < 2 && started[j] != nil && len(started[j]) > 0 {
						t.Fatalf("node %d started with only %d of 3 nodes running: %v", j, n+1, <-started[j])
					}
				}
			}
			barenode.MustStart(t, started...)
			if reply := barenode.Propose(t, nodes,
				&locktable.Open{ID: session.ID{1}, TTL: time.Minute}); reply.Code != locktable.OK {
				t.Fatalf("Open: got %+v, want OK", reply)
			}
			time.Sleep(time.Second)
			var first [16]byte
			for i, n := range nodes {
				n.State.View(func(table *locktable.Table) {
					incarnation, _ := table.Incarnation()
					if i == 0 {
						first = incarnation
					}
					if _, sessions, _ := table.Len(); incarnation != first || first == ([16]byte{}) || sessions != 1 ||
						table.Counter() != 1<<30 {
						t.Errorf("node %d: got incarnation %x, %d sessions, token %d; "+
							"want a shared incarnation, 1 session, token 1<<30", i, incarnation, sessions,
							table.Counter())
					}
				})
				if n.Bootstrap.Identity.Cluster() != nodes[0].Bootstrap.Identity.Cluster() ||
					len(n.Bootstrap.Detail.Voters) != 3 && i == 0 {
					t.Errorf("node %d: got cluster %x with voters %v, want the first node's cluster with 3 voters",
						i, n.Bootstrap.Identity.Cluster(), n.Bootstrap.Detail.Voters)
				}
			}
			barenode.CloseAll(t, nodes...)
			for i := range nodes {
				nodes[i], started[i] = c.StartNode(t.Context(), t, i)
			}
			barenode.MustStart(t, started...)
			reopened := barenode.Propose(t, nodes, &locktable.Open{ID: session.ID{1}, TTL: time.Minute})
			if reopened.Code != locktable.OK || reopened.Index > 10 {
				t.Errorf("Open after restarting all nodes: got %+v, want OK and the existing session", reopened)
			}
			barenode.CloseAll(t, nodes...)
		})
	}
}

// TestBootstrapWaitsForStartingNode checks that a node which is listening but has not published its
// status is not mistaken for a member of an existing cluster.
func TestBootstrapWaitsForStartingNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := barenode.NewTrio()
		nodes := make([]*barenode.Node, 3)
		started := make([]<-chan error, 3)
		config := c.Config(1)
		store, err := c.Disks[1].Open()
		if err != nil {
			t.Fatal(err)
		}
		id, err := nodestore.LoadOrCreateIdentity(store, config.IdentityConfig)
		if err != nil {
			t.Fatal(err)
		}
		l, err := config.Listen(t.Context(), config.ListenRaft)
		if err != nil {
			t.Fatal(err)
		}
		startingTransport, err := tcp.New(
			tcp.Options{
				Cluster:   id.Cluster(),
				Self:      id.Peer(),
				Listener:  l,
				Dial:      config.Dial,
				Advertise: config.ListenRaft,
			},
		)
		if err != nil {
			t.Fatal(err)
		}
		for _, i := range []int{0, 2} {
			nodes[i], started[i] = c.StartNode(t.Context(), t, i)
		}
		time.Sleep(3 * time.Second)
		synctest.Wait()
		if len(started[0]) > 0 {
			t.Fatalf("the first node returned %v, want it to keep waiting", <-started[0])
		}
		if err := errors.Join(startingTransport.Close(), store.Close()); err != nil {
			t.Fatal(err)
		}
		nodes[1], started[1] = c.StartNode(t.Context(), t, 1)
		barenode.MustStart(t, started...)
		barenode.CloseAll(t, nodes...)
	})
}

// TestWipedNodesDoNotCreateCluster checks that initial members whose data was wiped do not create a
// second cluster, even if they include the first listed node or are a majority.
func TestWipedNodesDoNotCreateCluster(t *testing.T) {
	for name, wiped := range map[string]int{"FirstNode": 0, "OtherNode": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := barenode.NewTrio()
				nodes := c.StartAll(t)
				time.Sleep(5 * time.Second) // let the other nodes receive the initial state
				nodes[wiped].Close(t)
				c.Disks[wiped] = &nodestore.Memory{}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				// The nodes of package barenode do not admit new members.
				n, started := c.StartNode(ctx, t, wiped)
				if err := <-started; !errors.Is(err, context.DeadlineExceeded) ||
					!strings.Contains(err.Error(), "cannot admit") {
					t.Errorf("wiped node: got error %v, want a timeout while waiting for admission", err)
				}
				others := []*barenode.Node{nodes[1-wiped], nodes[2]}
				if reply := barenode.Propose(t, others,
					&locktable.Open{ID: session.ID{1}, TTL: time.Minute}); reply.Code != locktable.OK {
					t.Errorf("Open on the remaining nodes: got %+v, want OK", reply)
				}
				barenode.CloseAll(t, append(others, n)...)
			})
		})
	}
	t.Run("PartitionedMajority", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := barenode.NewTrio()
			nodes := c.StartAll(t)
			nodes[0].Close(t)
			nodes[1].Close(t)
			c.Disks[0], c.Disks[1] = &nodestore.Memory{}, &nodestore.Memory{}
			for _, name := range []string{"n1", "n2"} {
				c.Net.Cut(name, "n3")
			}
			ctx, cancel := context.WithCancel(t.Context())
			first, started1 := c.StartNode(ctx, t, 0)
			second, started2 := c.StartNode(ctx, t, 1)
			time.Sleep(10 * time.Minute)
			synctest.Wait()
			if len(started1)+len(started2) > 0 {
				t.Error("two wiped nodes created a new cluster without the third node")
			}
			cancel()
			for _, started := range []<-chan error{started1, started2} {
				if err := <-started; !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "n") {
					t.Errorf("got error %v after cancellation, want context.Canceled", err)
				}
			}
			barenode.CloseAll(t, first, second, nodes[2])
		})
	})
}

// TestBootstrapResumesAfterCrash checks that a bootstrap completes after a crash at any storage
// operation.
func TestBootstrapResumesAfterCrash(t *testing.T) {
	for step := 1; step <= 5; step++ {
		synctest.Test(t, func(t *testing.T) {
			c := barenode.NewTrio()
			nodes := make([]*barenode.Node, 3)
			started := make([]<-chan error, 3)
			crashingStore := &failingStore{remaining: step}
			config := c.Config(0)
			store, err := c.Disks[0].Open()
			if err != nil {
				t.Fatal(err)
			}
			crashingStore.Store = store
			nodes[0] = &barenode.Node{}
			startErr := nodes[0].Open(config, crashingStore)
			for i := 1; i < 3; i++ {
				nodes[i], started[i] = c.StartNode(t.Context(), t, i)
			}
			if startErr == nil {
				startErr = nodes[0].Start(t.Context())
			}
			if startErr == nil {
				barenode.MustStart(t, started[1:]...)
				barenode.CloseAll(t, nodes...)
				return
			}
			if !errors.Is(startErr, errInjectedCrash) {
				t.Fatalf("crash at step %d: got error %v, want errInjectedCrash", step, startErr)
			}
			nodes[0].Close(t)
			nodes[0], started[0] = c.StartNode(t.Context(), t, 0)
			barenode.MustStart(t, started...)
			if reply := barenode.Propose(t, nodes,
				&locktable.Open{ID: session.ID{1}, TTL: time.Minute}); reply.Code != locktable.OK {
				t.Errorf("crash at step %d: Open returned %+v, want OK", step, reply)
			}
			barenode.CloseAll(t, nodes...)
		})
	}
}

var errInjectedCrash = errors.New("injected crash")

// failingStore fails at the nth crash point: before or after a Save, or before OpenLog.
type failingStore struct {
	nodestore.Store
	remaining int
}

func (store *failingStore) step() error {
	if store.remaining--; store.remaining == 0 {
		return errInjectedCrash
	}
	return nil
}

func (store *failingStore) Save(id nodestore.Identity) error {
	if err := store.step(); err != nil {
		return err
	}
	if err := store.Store.Save(id); err != nil {
		return err
	}
	return store.step()
}

func (store *failingStore) OpenLog(id nodestore.Identity) (raft.Storage, error) {
	if err := store.step(); err != nil {
		return nil, err
	}
	return store.Store.OpenLog(id)
}

// TestBootstrapRejectsMismatchedConfig checks the errors for a different initial cluster list, a
// different cluster name, and the data directory of another node.
func TestBootstrapRejectsMismatchedConfig(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := barenode.NewTrio()
		ctx, cancel := context.WithCancel(t.Context())
		first, started1 := c.StartNode(ctx, t, 0)
		withShortList := func(config *barenode.Config) { config.Members = c.Members[:2] }
		second, started2 := c.StartNode(ctx, t, 1, withShortList)
		if err := <-started2; err == nil || !strings.Contains(err.Error(), "different initial cluster") {
			t.Errorf("different list: got error %v, want a list mismatch", err)
		}
		// Wait until the first node is idle. Otherwise it could probe the third node, detect the
		// mismatch and exit before the third node probes it.
		synctest.Wait()
		third, started3 := c.StartNode(ctx, t, 2, func(config *barenode.Config) { config.ClusterName = "other" })
		if err := <-started3; err == nil || !strings.Contains(err.Error(), "check the names and addresses") {
			t.Errorf("different cluster name: got error %v, want a name mismatch", err)
		}
		cancel()
		if err := <-started1; !errors.Is(err, context.Canceled) {
			t.Errorf("first node: got error %v, want context.Canceled", err)
		}
		barenode.CloseAll(t, first, second, third)
		for name, change := range map[string]func(*barenode.Config){
			"different node name":    func(config *barenode.Config) { config.Name = "n2" },
			"different cluster name": func(config *barenode.Config) { config.ClusterName = "x" },
			"different list":         func(config *barenode.Config) { config.Members = nil },
		} {
			config := c.Config(0)
			change(&config)
			if _, err := nodestore.LoadOrCreateIdentity(c.Disks[0], config.IdentityConfig); !errors.Is(err,
				nodestore.ErrOtherNode) {
				t.Errorf("%s: LoadOrCreateIdentity returned %v, want ErrOtherNode", name, err)
			}
		}
	})
}

// TestBootstrapRejectsImplausibleClock checks that a node with an implausible wall clock does not
// create a cluster unless it has a token floor.
func TestBootstrapRejectsImplausibleClock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // the fake clock starts in the year 2000
		c := barenode.NewTrio()
		n, started := c.StartNode(t.Context(), t, 0,
			func(config *barenode.Config) { config.Members, config.TokenFloor = nil, 0 })
		if err := <-started; !errors.Is(err, locktable.ErrWallClock) || !strings.Contains(err.Error(), "token floor") {
			t.Errorf("got error %v, want ErrWallClock with advice to set a token floor", err)
		}
		n.Close(t)
	})
}
