package clientcore

import (
	"time"

	"github.com/lockd/lockd/session"
)

// Ref identifies one instance of a session. Once the session is open, all of its messages carry the
// ref, so a message for an ended session cannot affect a later session.
type Ref = session.Ref

// A Message is exchanged between the core and a node. Only the types in this package implement it.
// The driver converts them to and from the wire format.
type Message interface{ message() }

// OpenRequest opens a session. A retry with the same ID does not renew the session.
type OpenRequest struct {
	ID    session.ID
	TTL   time.Duration
	Grace time.Duration // disconnect grace period; 0 means that only the TTL applies
}

// OpenResponse is the response to an OpenRequest. Index is the index of the log entry that opened
// the session.
type OpenResponse struct {
	ID          session.ID
	Code        Code // Done, Retry or Rejected
	Index       uint64
	ClusterTime time.Duration // cluster time of the response; 0 if unknown
	Wait        time.Duration // for Retry, the minimum delay before retrying
	Body        any           // for Rejected, the reason
}

// KeepAlive renews a session. Number increases with each keepalive.
type KeepAlive struct {
	Ref    Ref
	Number uint64
	Urgent bool // a call waits for the confirmation, so the node should not batch the keepalive
}

// KeepAliveResponse is the response to exactly one KeepAlive.
//
// The leader must read ClusterTime after it has received the keepalive. A node must not substitute
// the time of its last applied entry, which may be older. The next response would then appear to
// jump ahead, as if the local clock had paused.
type KeepAliveResponse struct {
	Ref         Ref
	Number      uint64
	Code        Code // Done, Retry (not renewed, but not expired either) or SessionUnknown
	ClusterTime time.Duration
	Cycle       time.Duration // the node's keepalive batching period; 0 if not given
	MayPostpone bool          // an idle session may postpone its next keepalive
}

// Request is a request that changes state. A retry is identical, except that Acked may be higher.
type Request struct {
	Ref   Ref
	Seq   uint64
	Acked uint64   // the client has the outcomes of all requests up to this number
	Seen  []uint64 // acquires whose final outcome the client has received
	Op    Op
}

// Response is the response to request Seq, or the later outcome of a queued request.
type Response struct {
	Ref         Ref
	Seq         uint64
	Code        Code
	Token       uint64 // for Granted, the fencing token
	ClusterTime time.Duration
	Wait        time.Duration // for Retry, the minimum delay before retrying
	NoEffect    bool          // for Retry, no attempt of the request has taken effect or still can
	Body        any           // passed to the caller
}

// Revoked reports that another client has ended a hold, or is about to.
type Revoked struct {
	Ref         Ref
	Token       uint64
	Pending     bool          // the hold is being broken, and the holder has Grace to release it
	Grace       time.Duration // measured from the time at which the cluster decided the break
	ClusterTime time.Duration
	Body        any // passed to the caller
}

// CloseRequest ends a session and releases all of its holds.
type CloseRequest struct {
	Ref Ref
	// Lost means that the session was given up while it had holds, so their work was interrupted.
	Lost bool
}

// CloseResponse confirms that the session has ended, now or earlier, unless Failed is set.
type CloseResponse struct {
	Ref    Ref
	Failed bool // the request must be retried
}

// Throttle limits the number of acquires that await a response, because the cluster is overloaded.
type Throttle struct{ Limit uint32 }

// NoQuorum reports that a node has been unable to reach a quorum for a while, so the client should
// try another node.
type NoQuorum struct{}

// LeaderStatus reports whether a node is the leader, and whether it knows no leader.
type LeaderStatus struct{ IsLeader, NoLeader bool }

func (OpenRequest) message()       {}
func (OpenResponse) message()      {}
func (KeepAlive) message()         {}
func (KeepAliveResponse) message() {}
func (Request) message()           {}
func (Response) message()          {}
func (Revoked) message()           {}
func (CloseRequest) message()      {}
func (CloseResponse) message()     {}
func (Throttle) message()          {}
func (NoQuorum) message()          {}
func (LeaderStatus) message()      {}

// Code is the status of a response.
type Code uint8

// Response codes. All except Queued and Retry are final.
const (
	_           Code = iota
	Done             // the request took effect
	Queued           // the request is in the queue; its outcome follows later
	Granted          // the lock is held, with fencing token Token
	NotAcquired      // a try found the lock held, or a standby was skipped
	TimedOut         // the wait timed out
	Cancelled        // the request was canceled, and any grant was released
	NotHeld          // the hold to release had already ended
	Rejected         // the request must not be retried; Body has the reason
	Retry            // the outcome is unknown; retry on any node
	// SessionUnknown means that the session has ended. A node reports it only if the result is
	// linearizable: it comes from an applied entry, or from a leader that a quorum has confirmed.
	SessionUnknown
	SessionLost // the session ended before the outcome was known
)

var codeNames = [...]string{
	"?", "done", "queued", "granted", "not-acquired", "timed-out", "cancelled", "not-held", "rejected", "retry",
	"session-unknown", "session-lost",
}

// String returns the name of the code.
func (c Code) String() string {
	if int(c) < len(codeNames) {
		return codeNames[c]
	}
	return codeNames[0]
}

// OpKind classifies an operation for the core.
type OpKind uint8

// Operation kinds.
const (
	OpOther   OpKind = iota // any other operation; retried until it gets a response
	OpAcquire               // waits for a lock; restarted in the next session if this one is lost
	OpTry                   // acquires a lock without waiting
	OpRelease               // releases the hold Token; created by Release
	OpCancel                // cancels the wait or hold of request Target; created by Abandon
)

// Op is the operation of a request.
type Op struct {
	Kind OpKind

	// Lease means that the grant of an OpAcquire or OpTry outlives the session. The core does not
	// track such a grant.
	Lease bool

	// Retained means that the grant of an OpAcquire can outlive the session because it has a
	// minimum hold time. Unlike a lease, the grant is tracked by the core. The request is not
	// retried in the next session.
	Retained bool

	Names   []string      // for OpAcquire and OpTry, the locks, whose requests keep their order
	Wait    time.Duration // for OpAcquire, the remaining timeout; 0 means none
	Timeout time.Duration // time after which the caller will abandon an acquire; 0 if unknown
	Token   uint64        // for OpRelease, the hold's fencing token
	Target  uint64        // for OpRelease and OpCancel, the sequence number of the acquire
	Body    any           // the caller's payload, passed through unchanged
}
