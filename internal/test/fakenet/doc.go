// Package fakenet provides an in-memory network for testing clients and servers inside a
// testing/synctest bubble.
//
// Hosts listen and dial using host:port addresses. Connections implement net.Conn and behave like
// TCP: they have bounded buffers, so a write blocks if the peer does not read, and they support
// deadlines, orderly close and reset. Datagrams behave like UDP and can be lost.
//
// A test can cut or delay the link between two hosts, block a single port, and reset a host's
// connections. Data written to a cut link is delivered when the link is healed, as if TCP had
// retransmitted it. Until then, neither end sees an error.
//
// The package uses only the bubble's clock and never blocks while holding a mutex.
package fakenet
