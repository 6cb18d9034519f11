package lockd

import (
	"fmt"
	"sync/atomic"

	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/relay"
)

// Relay controls when the leader replicates the log via other members instead of directly.
type Relay string

// Relay modes.
const (
	RelayAuto Relay = "auto" // relay to learners if the cluster has at least seven members
	RelayOn   Relay = "on"   // relay to all members, including voters
	RelayOff  Relay = "off"
)

func (r Relay) validate() error {
	switch r {
	case "", RelayAuto, RelayOn, RelayOff:
		return nil
	}
	return fmt.Errorf("Relay %q must be auto, on or off", string(r))
}

// relayPolicy decides which members the leader must contact directly. Voters are contacted directly
// unless the mode is RelayOn, because commits wait for them.
type relayPolicy struct {
	mode   Relay
	config atomic.Pointer[raft.Config]
}

func (r *relayPolicy) isDirect(id raft.PeerID) bool {
	c := r.config.Load()
	return c == nil || (r.mode != RelayOn && c.IsVoter(id))
}

// options returns the options of the relay transport.
func (r *relayPolicy) options(self raft.PeerID, seed uint64, c *Config) relay.Options {
	o := relay.Options{Self: self, Seed: seed, Heartbeat: c.Heartbeat, Direct: r.isDirect}
	switch r.mode {
	case "", RelayAuto:
	case RelayOn:
		o.Fewest = 1 // minimum cluster size for relaying
	case RelayOff:
		o.Fewest = raft.MaxPeers + 1
	}
	return o
}
