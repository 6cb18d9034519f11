package raft

import (
	"context"
	"errors"
	"fmt"
	"io"
)

// Transport carries messages and snapshots between nodes. All methods must be safe for concurrent
// use.
//
// Packages raft/tcp and raft/memnet implement Transport, and package raft/rafttest has a
// conformance test suite.
type Transport interface {
	// Start starts delivering to h. It is called once, and only SetPeers and Close may be called
	// before it.
	Start(h Handler) error
	// SetPeers sets the peers and their addresses, and disconnects peers that are no longer listed.
	// An unlisted peer that opens a connection can be sent messages while that connection lasts,
	// because a learner may have an outdated configuration or none at all.
	SetPeers(peers []Peer)
	// Send queues messages for best-effort delivery and never blocks. If a queue is full, messages
	// are dropped, starting with log traffic. Send must not retain the slice. The data that the
	// messages refer to is never modified.
	Send(ms []Message)
	// SendSnapshot streams r to header.To and returns nil once the receiving Handler has accepted
	// the whole snapshot. It blocks as long as the stream makes progress, or until ctx is done.
	SendSnapshot(ctx context.Context, header SnapshotHeader, r io.Reader) error
	// Close stops the transport and waits for all Handler calls to return.
	Close() error
}

// Handler receives messages, snapshots and hints from a Transport.
type Handler interface {
	// Receive handles messages from a single peer. It must not block and may retain the slice. A
	// Node with a FastPath may handle the messages before Receive returns.
	Receive(ms []Message)
	// ReceiveSnapshot reads a snapshot from r. Reads fail if the stream is truncated or corrupt,
	// which may be detected only at the end, so the data is valid only after io.EOF. Each call runs
	// on its own goroutine and may take a long time.
	ReceiveSnapshot(ctx context.Context, header SnapshotHeader, r io.Reader) error
	// Hint reports that a peer may have failed. It must not block.
	Hint(h Hint)
}

// ErrUnreachable is wrapped by errors from a transport that has no connection to a peer.
var ErrUnreachable = errors.New("raft: peer is unreachable")

// Hint is a transport's report that a peer may have failed, because its connection was closed,
// reset or refused. A false hint is safe, because it can only make an election start earlier.
type Hint struct {
	Peer   PeerID
	Reason string
	// Refused reports that no connection to the peer remains and nothing is listening on its
	// address. The node treats this as proof that the peer's process has exited.
	Refused bool
}

func (h Hint) String() string { return fmt.Sprintf("%v: %s", h.Peer, h.Reason) }

// SnapshotHeader is sent before the data of a snapshot.
type SnapshotHeader struct {
	From    PeerID
	To      PeerID
	Term    Term
	Session Index        // replication session; see Append.Session
	Mark    SnapshotMeta // metadata of the snapshot
}
