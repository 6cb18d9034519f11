package lockd

import (
	"fmt"

	"github.com/lockd/lockd/internal/cluster"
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

// relayOptions returns the options of the relay transport. Voters are contacted directly unless the
// mode is RelayOn, because commits wait for them.
func (c *Config) relayOptions(self raft.PeerID, seed uint64, tracker *cluster.Tracker) relay.Options {
	isDirect := func(id raft.PeerID) bool {
		members := tracker.Current().Members
		return len(members.Voters) == 0 || (c.Relay != RelayOn && members.IsVoter(id))
	}
	o := relay.Options{Self: self, Seed: seed, Heartbeat: c.Heartbeat, Direct: isDirect}
	switch c.Relay {
	case "", RelayAuto:
	case RelayOn:
		o.Fewest = 1 // minimum cluster size for relaying
	case RelayOff:
		o.Fewest = raft.MaxPeers + 1
	}
	return o
}
