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
	g.broadcaster.broadcast()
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
	if err := next.validate(); err != nil {
		return err
	}
	g.self = next
	return nil
}

// broadcaster publishes this node's metadata while gossip is running. Its methods are safe for
// concurrent use.
type broadcaster struct {
	// sem guards list and serializes broadcasts, so that stale metadata cannot overwrite a newer
	// version. It is a channel because its holder waits for a timer.
	sem  chan struct{}
	list *memberlist.Memberlist // nil before start and after stop
}

// broadcastTimeout is how long to wait for a metadata broadcast. The broadcast continues in the
// background after the timeout.
const broadcastTimeout = time.Millisecond

// broadcast broadcasts this node's current metadata, if gossip is running.
func (b *broadcaster) broadcast() {
	b.sem <- struct{}{}
	defer func() { <-b.sem }()
	if b.list != nil {
		_ = b.list.UpdateNode(broadcastTimeout) // the only possible error is the timeout
	}
}

// start creates the member list, which publishes the current metadata. A concurrent
// change is broadcast afterward.
func (b *broadcaster) start(config *memberlist.Config) (_ *memberlist.Memberlist, err error) {
	b.sem <- struct{}{}
	defer func() { <-b.sem }()
	b.list, err = memberlist.Create(config)
	return b.list, err
}

// stop waits for a running broadcast and disables further ones.
func (b *broadcaster) stop() {
	b.sem <- struct{}{}
	defer func() { <-b.sem }()
	b.list = nil
}
