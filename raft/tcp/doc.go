// Package tcp implements raft.Transport over TCP, with optional TLS.
//
// # Connections
//
// Each node dials all of its peers. It sends messages only on the connections that it dialed, and
// receives them on the connections that it accepted. The reverse direction of a connection carries
// only control frames. Simultaneous dials therefore need no coordination, and a process exit is
// visible on two sockets. If a node that is not listed in SetPeers connects, replies go to the
// address that it advertised in its handshake. This lets a leader reach a node whose configuration
// is missing or outdated. If a listed peer advertises another address than the listed one, both are
// dialed in turn, so that nodes that have moved can elect a leader; see [Transport.SuggestAddress].
//
// Every connection starts with a handshake. It contains the protocol version, the cluster ID, the
// IDs of the dialer and the expected peer, and a boot ID that is generated at each start. On a
// mismatch, the connection is rejected and both sides log the reason. Messages take their From and
// To fields from the handshake, so a peer cannot send a message on behalf of another. Two processes
// with the same PeerID and different boot IDs indicate a copied data directory. The second process
// is rejected as long as the first one responds to pings.
//
// The first byte of an accepted connection shows whether the dialer uses TLS. Both sides therefore
// report a mismatch as a [TLSError], and a node can accept both protocols while TLS is being
// enabled.
//
// # Sending
//
// Each peer has two send queues: a log queue for Appends and their replies, and an urgent queue for
// all other messages, which has priority. One goroutine per peer writes the queued messages in
// batches, with one system call per batch. Without TLS, Send writes a small batch to an idle
// connection itself, up to the amount that the socket accepts without blocking. This is cheaper
// than waking the goroutine.
//
// The queues are bounded; see [Limits]. A full log queue drops the newest message, because the
// queued messages still form a contiguous prefix that the follower can use. A full urgent queue
// drops its oldest half, because newer heartbeats and votes supersede older ones. While a peer is
// disconnected, its queues hold a few messages to send once it is connected.
//
// # Snapshots
//
// Each snapshot uses a separate connection. The sender writes a header, chunks with an offset and a
// CRC32C, and a footer with the total length and checksum. The receiver then responds with the
// result. Both sides send keepalives while application code is busy, so an idle timeout means that
// the network or the peer has failed.
//
// # RPCs
//
// [Transport.Call] and Options.Answer exchange application-defined requests and responses, using
// one connection per call. The two nodes do not have to belong to the same cluster. Applications
// can use RPCs to create, join and administer a cluster, which this package does not implement.
//
// # Concurrency
//
// A Transport runs one goroutine to accept connections, one for each accepted connection, and two
// for each peer that it sends to. Close waits for all of them to exit. No mutex is held during
// blocking I/O, so a Transport with a custom Listener and Dial works in a testing/synctest bubble.
package tcp
