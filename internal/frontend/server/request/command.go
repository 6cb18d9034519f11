package request

import (
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// CommandInfo holds the fields of a command request that the server needs outside the lock table.
type CommandInfo struct {
	ID    uint64            // request ID
	Trace wire.TraceContext // parent span of the command
	// Topic is the topic to which the connection is subscribed before the command is sent.
	Topic        Topic
	SessionIndex uint64        // log index that opened the session; 0 if it is not known yet
	Seq          uint64        // sequence number of a session command
	Name         string        // first lock name in the request
	Token        uint64        // token of the hold that the request refers to
	Reason       string        // operator's reason for a Break
	Options      []wire.Option // option list of the request
	Audit        *AuditRecord  // audit record without the outcome; nil if auditing is off
	GrowsState   bool          // the command can grow the state, so a full node rejects it
	// Done replaces the response if the client has disconnected. It must not block.
	Done func(wire.Code)
}

func sessionCommandInfo(id uint64, trace wire.TraceContext, r *wire.Request, name string) CommandInfo {
	return CommandInfo{
		ID: id, Trace: trace, Topic: Topic{Session: r.Session.ID}, SessionIndex: r.Session.Index,
		Seq: r.Seq, Name: name,
	}
}

func toTableRequest(r *wire.Request) locktable.Request {
	return locktable.Request{Session: r.Session, Seq: r.Seq, Acked: r.Acked, Seen: r.AckedWaits}
}

// Topic is a session or a lease whose events a connection can subscribe to. A lease is identified
// by its token. A session is identified by its ID rather than its full ref, because the log index
// in the ref is not known yet when the Open is submitted.
type Topic struct {
	Session wire.ID
	Token   uint64
}
