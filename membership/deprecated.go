package membership

// This file keeps the names of release 0.2.0 that have been replaced.

// Refusal is the former name of [Rejection].
//
// Deprecated: Use Rejection instead.
type Refusal = Rejection

// Asked is the former name of [Gossip.SeedsTried].
//
// Deprecated: Use SeedsTried instead.
func (g *Gossip) Asked() bool {
	return g.SeedsTried()
}

// Reach is the former name of [Gossip.CheckConnectivity].
//
// Deprecated: Use CheckConnectivity instead.
func (g *Gossip) Reach(m Member) (udpErr, tcpErr error) {
	return g.CheckConnectivity(m)
}
