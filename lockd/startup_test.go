package lockd_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/test/fakenet"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// TestGossipMethodsFailDuringStartup calls the methods that use gossip while the node is opening
// its ports. They must return ErrNotRunning instead of reading partly initialized fields.
func TestGossipMethodsFailDuringStartup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server *lockd.Server
		var startupErrs []error
		host := fakenet.New().Host("10.0.0.1")
		c := lockd.Config{
			Name:         "n1",
			Memory:       true,
			TokenFloor:   1 << 30,
			ListenHTTP:   lockd.Off,
			ListenClient: "10.0.0.1:7400",
			ListenRaft:   "10.0.0.1:7401",
			ListenGossip: "10.0.0.1:7402",
			Join:         []string{"10.0.0.2"},
			Dial:         host.Dial,
			ListenPacket: func(_ context.Context, address string) (net.PacketConn, error) {
				return host.ListenPacket(address)
			},
			Listen: func(ctx context.Context, address string) (net.Listener, error) {
				if address == "10.0.0.1:7400" {
					_, membersErr := server.GossipMembers()
					_, diagnoseErr := server.Diagnose(ctx)
					startupErrs = append(startupErrs, membersErr,
						server.RotateKeys(ctx, lockd.KeyCommand{Kind: lockd.KeyUse}), diagnoseErr)
				}
				return host.Listen(address)
			},
		}
		var err error
		if server, err = lockd.New(c); err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithCancel(t.Context())
		runErr := make(chan error, 1)
		go func() { runErr <- server.Run(ctx) }()
		synctest.Wait()
		if len(startupErrs) != 3 {
			t.Errorf("got %d results during startup, want 3", len(startupErrs))
		}
		for _, err := range startupErrs {
			if !errors.Is(err, lockd.ErrNotRunning) {
				t.Errorf("call during startup: got %v, want ErrNotRunning", err)
			}
		}
		if list, err := server.GossipMembers(); err != nil || len(list) > 1 {
			t.Errorf("GossipMembers after startup = %v, %v; want at most this node", list, err)
		}
		cancel()
		if err := <-runErr; err != nil {
			t.Error(err)
		}
	})
}

// A port that a node has closed may be unavailable a moment later. Another process can take it, and
// a child process that is being started keeps a copy of the socket until it calls exec.
func TestNodeBindsEachPortOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		testcluster.StartBubble(t, 3, func(_ int, c *lockd.Config) {
			var bound sync.Map
			listen := c.Listen
			c.Listen = func(ctx context.Context, address string) (net.Listener, error) {
				if _, isRepeat := bound.LoadOrStore(address, true); isRepeat {
					t.Errorf("node %s bound %s twice", c.Name, address)
				}
				return listen(ctx, address)
			}
		})
	})
}
