package lockd_test

import (
	"context"
	"errors"
	"net"
	"sync"
	"testing"
	"testing/synctest"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// TestGossipMethodsFailDuringStartup calls the methods that use gossip while the node is opening
// its ports. They must return ErrNotRunning instead of reading partly initialized fields.
func TestGossipMethodsFailDuringStartup(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var startupErrs []error
		n := testcluster.NewBubble(t).Add("10.0.0.1")
		n.Config.ListenGossip, n.Config.Join = "10.0.0.1:7402", []string{"10.0.0.2"}
		listen := n.Config.Listen
		n.Config.Listen = func(ctx context.Context, address string) (net.Listener, error) {
			if address == n.Config.ListenClient {
				_, membersErr := n.GossipMembers()
				_, diagnoseErr := n.Diagnose(ctx)
				startupErrs = append(startupErrs, membersErr,
					n.RotateKeys(ctx, lockd.KeyCommand{Kind: lockd.KeyUse}), diagnoseErr)
			}
			return listen(ctx, address)
		}
		n.Start()
		defer n.Stop()
		synctest.Wait()
		if len(startupErrs) != 3 {
			t.Errorf("got %d results during startup, want 3", len(startupErrs))
		}
		for _, err := range startupErrs {
			if !errors.Is(err, lockd.ErrNotRunning) {
				t.Errorf("call during startup: got %v, want ErrNotRunning", err)
			}
		}
		if list, err := n.GossipMembers(); err != nil || len(list) > 1 {
			t.Errorf("GossipMembers after startup = %v, %v; want at most this node", list, err)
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
