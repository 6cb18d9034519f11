package nodetypes

// A ClusterCommand is an admin command, such as a change of membership or leadership.
type ClusterCommand struct {
	Kind CommandKind `json:"kind"`
	// Node is the name or ID of the target node. The ID is required if the name is ambiguous.
	Node string `json:"node,omitempty"`
	// Force allows a change that leaves fewer healthy voters than a quorum, and the removal of a
	// voter whose lock history another member is still copying. It has no effect if the quorum is
	// already lost.
	Force bool `json:"force,omitempty"`
}

// CommandKind is the operation of a [ClusterCommand].
type CommandKind string

// Kinds of cluster commands.
const (
	// CommandRemove removes a node from the cluster.
	CommandRemove CommandKind = "remove"
	// CommandPromote makes a learner a voter.
	CommandPromote CommandKind = "promote"
	// CommandDemote makes a voter a learner.
	CommandDemote CommandKind = "demote"
	// CommandTransfer transfers leadership to the named voter, or to any voter if no node is named.
	CommandTransfer CommandKind = "transfer"
	// CommandEndWait ends the embargo, which is the period after a restore or recovery during which
	// the cluster grants no locks. It takes no node.
	CommandEndWait CommandKind = "end-wait"
)
