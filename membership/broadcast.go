package membership

import (
	"time"

	"github.com/hashicorp/memberlist"
)

// SetSelf applies change to this node's metadata and broadcasts the result. A node that joins this
// one after SetSelf has returned sees the change. Changes to Peer, Primary and Keys are ignored.
func (g *Gossip) SetSelf(change func(*Meta)) error {
	if err := g.changeSelf(change); err != nil {
		return err
	}
	g.broadcastMeta()
	return nil
}

func (g *Gossip) changeSelf(change func(*Meta)) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	next := g.self
	change(&next)
	next.Peer = g.self.Peer
	next.Primary = g.self.Primary
	next.Keys = g.self.Keys
	if err := next.Validate(); err != nil {
		return err
	}
	g.self = next
	return nil
}

// broadcastTimeout is how long to wait for a metadata broadcast. The broadcast continues in the
// background after the timeout.
const broadcastTimeout = time.Millisecond

// broadcastMeta broadcasts this node's current metadata, if gossip is running.
func (g *Gossip) broadcastMeta() {
	g.broadcastSem <- struct{}{}
	defer func() { <-g.broadcastSem }()
	if g.broadcaster != nil {
		_ = g.broadcaster.UpdateNode(broadcastTimeout) // the only possible error is the timeout
	}
}

// startBroadcasts creates the member list, which publishes the current metadata. A concurrent
// change is broadcast afterward.
func (g *Gossip) startBroadcasts(t *transport) (_ *memberlist.Memberlist, err error) {
	g.broadcastSem <- struct{}{}
	defer func() { <-g.broadcastSem }()
	g.broadcaster, err = memberlist.Create(g.memberlistConfig(t))
	return g.broadcaster, err
}

// stopBroadcasts waits for a running broadcast and disables further ones.
func (g *Gossip) stopBroadcasts() {
	g.broadcastSem <- struct{}{}
	defer func() { <-g.broadcastSem }()
	g.broadcaster = nil
}
