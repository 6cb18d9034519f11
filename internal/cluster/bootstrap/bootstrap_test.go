package bootstrap_test

import (
	"context"
	"errors"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/internal/test/barenode"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
	"github.com/lockd/lockd/session"
)

// Nodes of a new cluster come in any order; the last one completes it. All have the incarnation from the first entry on, and a
// crash of all of them changes nothing.
func TestFoundingInAnyOrder(t *testing.T) {
	for _, order := range [][]int{{0, 1, 2}, {2, 1, 0}, {1, 0, 2}} {
		synctest.Test(t, func(t *testing.T) {
			c := barenode.NewTrio()
			nodes := make([]*barenode.Node, 3)
			started := make([]<-chan error, 3)
			for n, i := range order {
				nodes[i], started[i] = c.Node(t.Context(), t, i)
				time.Sleep(3 * time.Second)
				synctest.Wait()
				for j := range started {
					if n < 2 && started[j] != nil && len(started[j]) > 0 {
						t.Fatalf("node %d has started with %d of 3: %v", j, n+1, <-started[j])
					}
				}
			}
			barenode.MustStart(t, started...)
			if reply := barenode.Do(t, nodes, &locktable.Open{ID: session.ID{1}, TTL: time.Minute}); reply.Code != locktable.OK {
				t.Fatalf("open: %+v", reply)
			}
			time.Sleep(time.Second)
			var first [16]byte
			for i, n := range nodes {
				n.State.View(func(table *locktable.Table) {
					incarnation, _ := table.Incarnation()
					if i == 0 {
						first = incarnation
					}
					if _, living, _ := table.Len(); incarnation != first || first == ([16]byte{}) || living != 1 || table.Counter() != 1<<30 {
						t.Errorf("node %d: incarnation %x, %d sessions, token %d", i, incarnation, living, table.Counter())
					}
				})
				if n.Founded.Identity.Cluster() != nodes[0].Founded.Identity.Cluster() || len(n.Founded.Detail.Voters) != 3 && i == 0 {
					t.Errorf("node %d is of the cluster %x with %v", i, n.Founded.Identity.Cluster(), n.Founded.Detail.Voters)
				}
			}
			barenode.CloseAll(t, nodes...)
			for i := range nodes {
				nodes[i], started[i] = c.Node(t.Context(), t, i)
			}
			barenode.MustStart(t, started...)
			again := barenode.Do(t, nodes, &locktable.Open{ID: session.ID{1}, TTL: time.Minute})
			if again.Code != locktable.OK || again.Index > 10 {
				t.Errorf("the session that was opened before all nodes crashed: %+v", again)
			}
			barenode.CloseAll(t, nodes...)
		})
	}
}

// TestFoundingWaitsForWhoHasOnlyBegun asks a node that listens already and has not said yet what it has: that is no cluster.
func TestFoundingWaitsForWhoHasOnlyBegun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := barenode.NewTrio()
		nodes := make([]*barenode.Node, 3)
		started := make([]<-chan error, 3)
		config := c.Config(1)
		h, err := c.Homes[1].Open()
		if err != nil {
			t.Fatal(err)
		}
		id, err := nodestore.Identify(h, config.Wanted)
		if err != nil {
			t.Fatal(err)
		}
		l, err := config.Listen(t.Context(), config.ListenRaft)
		if err != nil {
			t.Fatal(err)
		}
		silent, err := tcp.New(tcp.Options{Cluster: id.Cluster(), Self: id.Peer(), Listener: l, Dial: config.Dial, Advertise: config.ListenRaft})
		if err != nil {
			t.Fatal(err)
		}
		for _, i := range []int{0, 2} {
			nodes[i], started[i] = c.Node(t.Context(), t, i)
		}
		time.Sleep(3 * time.Second)
		synctest.Wait()
		if len(started[0]) > 0 {
			t.Fatalf("the first node: %v", <-started[0])
		}
		if err := errors.Join(silent.Close(), h.Close()); err != nil {
			t.Fatal(err)
		}
		nodes[1], started[1] = c.Node(t.Context(), t, 1)
		barenode.MustStart(t, started...)
		barenode.CloseAll(t, nodes...)
	})
}

// TestA10WipedNodesDoNotFound wipes listed nodes. Neither the one that creates, nor others, nor a majority, may begin again beside
// what is left of the cluster.
func TestA10WipedNodesDoNotFound(t *testing.T) {
	for name, wiped := range map[string]int{"TheFirst": 0, "Another": 1} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := barenode.NewTrio()
				nodes := c.Found(t)
				time.Sleep(5 * time.Second) // The other nodes receive the first state.
				nodes[wiped].Close(t)
				c.Homes[wiped] = &nodestore.Memory{}
				ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
				defer cancel()
				// Bare nodes admit no new members, like the nodes of release 0.2.0.
				n, started := c.Node(ctx, t, wiped)
				if err := <-started; !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "cannot admit") {
					t.Errorf("the wiped node: %v", err)
				}
				others := []*barenode.Node{nodes[1-wiped], nodes[2]}
				if reply := barenode.Do(t, others, &locktable.Open{ID: session.ID{1}, TTL: time.Minute}); reply.Code != locktable.OK {
					t.Errorf("the others: %+v", reply)
				}
				barenode.CloseAll(t, append(others, n)...)
			})
		})
	}
	t.Run("AMajorityCutOffFromTheThird", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			c := barenode.NewTrio()
			nodes := c.Found(t)
			nodes[0].Close(t)
			nodes[1].Close(t)
			c.Homes[0], c.Homes[1] = &nodestore.Memory{}, &nodestore.Memory{}
			for _, name := range []string{"n1", "n2"} {
				c.Net.Cut(name, "n3")
			}
			ctx, cancel := context.WithCancel(t.Context())
			first, started1 := c.Node(ctx, t, 0)
			second, started2 := c.Node(ctx, t, 1)
			time.Sleep(10 * time.Minute)
			synctest.Wait()
			if len(started1)+len(started2) > 0 {
				t.Error("two wiped nodes have created the cluster again without the third")
			}
			cancel()
			for _, started := range []<-chan error{started1, started2} {
				if err := <-started; !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "n") {
					t.Errorf("stopped: %v", err)
				}
			}
			barenode.CloseAll(t, first, second, nodes[2])
		})
	})
}

// A bootstrap that is interrupted at any step is started again, and completes.
func TestFoundingBeginsAgainAfterACrash(t *testing.T) {
	for at := 1; at <= 5; at++ {
		synctest.Test(t, func(t *testing.T) {
			c := barenode.NewTrio()
			nodes := make([]*barenode.Node, 3)
			started := make([]<-chan error, 3)
			saves := &failingHome{fails: at}
			config := c.Config(0)
			h, err := c.Homes[0].Open()
			if err != nil {
				t.Fatal(err)
			}
			saves.Store = h
			nodes[0] = &barenode.Node{}
			first := nodes[0].Open(config, saves)
			for i := 1; i < 3; i++ {
				nodes[i], started[i] = c.Node(t.Context(), t, i)
			}
			if first == nil {
				first = nodes[0].Start(t.Context())
			}
			if first == nil {
				barenode.MustStart(t, started[1:]...)
				barenode.CloseAll(t, nodes...)
				return
			}
			if !errors.Is(first, errBrokenHome) {
				t.Fatalf("step %d: %v", at, first)
			}
			nodes[0].Close(t)
			nodes[0], started[0] = c.Node(t.Context(), t, 0)
			barenode.MustStart(t, started...)
			if reply := barenode.Do(t, nodes, &locktable.Open{ID: session.ID{1}, TTL: time.Minute}); reply.Code != locktable.OK {
				t.Errorf("step %d: %+v", at, reply)
			}
			barenode.CloseAll(t, nodes...)
		})
	}
}

var errBrokenHome = errors.New("the process has ended here")

// failingHome fails at the nth thing that makes something durable.
type failingHome struct {
	nodestore.Store
	fails int
}

func (h *failingHome) step() error {
	if h.fails--; h.fails == 0 {
		return errBrokenHome
	}
	return nil
}

func (h *failingHome) Save(id nodestore.Identity) error {
	if err := h.step(); err != nil {
		return err
	}
	if err := h.Store.Save(id); err != nil {
		return err
	}
	return h.step()
}

func (h *failingHome) OpenLog(id nodestore.Identity) (raft.Storage, error) {
	if err := h.step(); err != nil {
		return nil, err
	}
	return h.Store.OpenLog(id)
}

// A node with another list, another name of the cluster, or the directory of another node is told what is wrong.
func TestFoundingRefusesOtherConfigurations(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := barenode.NewTrio()
		ctx, cancel := context.WithCancel(t.Context())
		first, started1 := c.Node(ctx, t, 0)
		other := func(config *barenode.Config) { config.Members = c.List[:2] }
		second, started2 := c.Node(ctx, t, 1, other)
		if err := <-started2; err == nil || !strings.Contains(err.Error(), "another initial cluster") {
			t.Errorf("with another list: %v", err)
		}
		synctest.Wait() // otherwise the first node can probe the third and exit before it is probed
		third, started3 := c.Node(ctx, t, 2, func(config *barenode.Config) { config.ClusterName = "other" })
		if err := <-started3; err == nil || !strings.Contains(err.Error(), "check the names and addresses") {
			t.Errorf("with another name of the cluster: %v", err)
		}
		cancel()
		if err := <-started1; !errors.Is(err, context.Canceled) {
			t.Errorf("the first node: %v", err)
		}
		barenode.CloseAll(t, first, second, third)
		for name, change := range map[string]func(*barenode.Config){
			"another name":    func(config *barenode.Config) { config.Name = "n2" },
			"another cluster": func(config *barenode.Config) { config.ClusterName = "x" },
			"another list":    func(config *barenode.Config) { config.Members = nil },
		} {
			config := c.Config(0)
			change(&config)
			if _, err := nodestore.Identify(c.Homes[0], config.Wanted); !errors.Is(err, nodestore.ErrOtherNode) {
				t.Errorf("a directory used with %s: %v", name, err)
			}
		}
	})
}

// A clock that cannot be right creates nothing without a token floor.
func TestS12WrongClockFoundsNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) { // in the year 2000
		c := barenode.NewTrio()
		n, started := c.Node(t.Context(), t, 0, func(config *barenode.Config) { config.Members, config.TokenFloor = nil, 0 })
		if err := <-started; !errors.Is(err, locktable.ErrWallClock) || !strings.Contains(err.Error(), "token floor") {
			t.Errorf("created in the year 2000: %v", err)
		}
		n.Close(t)
	})
}
