package peers

import "errors"

// OrderKind says what an Order asks for.
type OrderKind string

// Kinds of orders.
const (
	OrderRemove   OrderKind = "remove"   // take a node out of the cluster
	OrderPromote  OrderKind = "promote"  // make a learner a voter
	OrderDemote   OrderKind = "demote"   // make a voter a learner
	OrderTransfer OrderKind = "transfer" // make a voter the leader; without a name, any
	OrderEndWait  OrderKind = "end-wait" // end the wait after a restore or recovery; takes no node
)

// Order asks for a change of the cluster.
type Order struct {
	Kind OrderKind `json:"kind"`
	Node string    `json:"node,omitempty"` // its name, or its ID if two have the name
	// Force does what would leave fewer healthy voters than a majority. What cannot be decided cannot be forced either.
	Force bool `json:"force,omitempty"`
}

// ErrNode is wrapped by the error of an order that names no node of the cluster, or two.
var ErrNode = errors.New("no such node")
