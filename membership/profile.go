package membership

import (
	"fmt"
	"time"

	"github.com/hashicorp/memberlist"
)

// A Profile selects how quickly an unresponsive member is declared dead.
type Profile string

// Gossip profiles. The detection times were measured with five nodes, from the death of a process
// until all members have detected it. The tolerated pause is how long a process can stall without
// being wrongly declared dead.
const (
	// Default detects a dead node after 2 to 3 s and tolerates pauses of 2 s.
	Default Profile = "default"
	// LAN detects a dead node after 6 to 13 s and tolerates pauses of 4 s. It is based on
	// memberlist's defaults for a single site.
	LAN Profile = "lan"
	// WAN is for geographically distributed nodes. It is based on memberlist's defaults for
	// multiple sites.
	WAN Profile = "wan"
	// Fast detects a dead node after about 1 s and tolerates pauses of 0.5 s. Members may flap on a
	// busy machine.
	Fast Profile = "fast"
)

// timing contains the memberlist settings of a profile.
type timing struct {
	probeInterval, probeTimeout, gossipInterval, pushPullInterval, gossipToDeadTime, streamTimeout time.Duration
	suspicionMult, suspicionMaxMult                                                                int
}

// timing returns the profile's settings. A suspected member is declared dead after a timeout, which
// shrinks as other members confirm the suspicion. suspicionMaxMult limits that timeout if there are
// no confirmations, which is common in small clusters.
func (p Profile) timing() (timing, error) {
	switch p {
	case Default, "":
		return timing{
			probeInterval:    500 * time.Millisecond,
			probeTimeout:     250 * time.Millisecond,
			gossipInterval:   100 * time.Millisecond,
			pushPullInterval: 15 * time.Second,
			gossipToDeadTime: 30 * time.Second,
			streamTimeout:    3 * time.Second,
			suspicionMult:    3,
			suspicionMaxMult: 3,
		}, nil
	case LAN:
		return timing{
			probeInterval:    time.Second,
			probeTimeout:     500 * time.Millisecond,
			gossipInterval:   200 * time.Millisecond,
			pushPullInterval: 30 * time.Second,
			gossipToDeadTime: 30 * time.Second,
			streamTimeout:    10 * time.Second,
			suspicionMult:    4,
			suspicionMaxMult: 3,
		}, nil
	case WAN:
		return timing{
			probeInterval:    5 * time.Second,
			probeTimeout:     3 * time.Second,
			gossipInterval:   500 * time.Millisecond,
			pushPullInterval: time.Minute,
			gossipToDeadTime: time.Minute,
			streamTimeout:    30 * time.Second,
			suspicionMult:    6,
			suspicionMaxMult: 3,
		}, nil
	case Fast:
		return timing{
			probeInterval:    200 * time.Millisecond,
			probeTimeout:     100 * time.Millisecond,
			gossipInterval:   50 * time.Millisecond,
			pushPullInterval: 10 * time.Second,
			gossipToDeadTime: 30 * time.Second,
			streamTimeout:    2 * time.Second,
			suspicionMult:    3,
			suspicionMaxMult: 2,
		}, nil
	default:
		return timing{}, fmt.Errorf("unknown gossip profile %q (valid profiles: default, lan, wan, fast)", string(p))
	}
}

// Validate returns an error if the profile is unknown.
func (p Profile) Validate() error {
	_, err := p.timing()
	return err
}

func (t timing) applyTo(c *memberlist.Config) {
	c.ProbeInterval, c.ProbeTimeout = t.probeInterval, t.probeTimeout
	c.GossipInterval, c.GossipNodes = t.gossipInterval, 3
	c.PushPullInterval, c.GossipToTheDeadTime = t.pushPullInterval, t.gossipToDeadTime
	c.TCPTimeout = t.streamTimeout
	c.SuspicionMult, c.SuspicionMaxTimeoutMult = t.suspicionMult, t.suspicionMaxMult
	c.IndirectChecks = 3
	c.RetransmitMult = 4
	c.AwarenessMaxMultiplier = 8
}
