package nodetypes

import "time"

// ClusterHealth is the leader's report on the health of the cluster's members.
type ClusterHealth struct {
	Leader  string `json:"leader"` // name of the leader
	Term    uint64 `json:"term"`
	Voters  int    `json:"voters"`         // number of voters
	Healthy int    `json:"healthy_voters"` // number of healthy voters
	Needed  int    `json:"needed"`         // number of voters in a quorum
	// Margin is the number of additional voter failures that the cluster tolerates. It is negative
	// if the quorum is lost.
	Margin int    `json:"margin"`
	Action string `json:"autopilot"` // autopilot's next action
	// Why is the reason for Action, or the condition that autopilot is waiting for.
	Why     string         `json:"autopilot_why,omitempty"`
	Servers []ServerHealth `json:"servers"` // sorted by name
	// Warnings describes conditions that need attention but do not make the cluster unhealthy.
	Warnings []HealthWarning `json:"warnings,omitempty"`
}

// ServerHealth is the health of one member as observed by the leader.
type ServerHealth struct {
	Name string `json:"name"`
	ID   string `json:"id"`
	Role string `json:"role"` // "leader", "voter" or "learner"
	// Fit reports whether the member is healthy: it responds to the leader, has caught up with the
	// log, can forward requests to the leader, and has a working disk.
	Fit bool `json:"fit"`
	// Contact is the time in milliseconds since the member last responded to the leader. It is
	// negative if the member has never responded.
	Contact int64 `json:"last_contact_ms"`
	// Behind is the replication lag: the number of committed log entries that the member lacks.
	Behind uint64 `json:"behind"`
	// Gossip is "alive", "failed" or "left". It is empty if gossip is disabled or does not include
	// the member.
	Gossip string `json:"gossip"`
	// Healthy is the time in milliseconds for which Fit has been continuously true.
	Healthy int64 `json:"healthy_ms"`
	// Silent is the time in milliseconds for which the member has been unreachable via both gossip
	// and Raft.
	Silent int64 `json:"silent_ms"`
	// Relay is the name of the node that forwards the leader's messages to the member. It is empty
	// if the leader sends them directly.
	Relay string `json:"relay,omitempty"`

	// Rules is a checksum of the member's access rules, or "none". It is empty if the member did
	// not respond.
	Rules string `json:"access_rules,omitempty"`
	// MemberReport has at most a LinkError if the member did not respond.
	MemberReport
}

// A MemberReport contains the settings and conditions that a member reports about itself.
type MemberReport struct {
	Zone string `json:"zone,omitempty"`
	// Disk is "full" or "stalled", or empty if the disk works.
	Disk string `json:"disk,omitempty"`
	// LinkError is the reason why the member cannot forward its clients' requests to the leader.
	LinkError string `json:"link_error,omitempty"`
	// Overloaded is true while the member delays acquisitions because commits have fallen behind.
	Overloaded bool `json:"overloaded,omitempty"`
	// QuorumRTT is the round-trip time from a voter to the nearest quorum, which is the network
	// cost of a commit while that voter leads. It is zero if it is unknown.
	QuorumRTT time.Duration `json:"quorum_rtt_ns,omitempty"`
	// Conflict describes a second cluster that the member has detected.
	Conflict string `json:"conflict,omitempty"`
	// ReloadError is the reason why the member still uses its previous certificates or settings.
	ReloadError string `json:"reload_error,omitempty"`
	// CreatesCluster is the setting with which the member would create a cluster if its data
	// directory were empty: "bootstrap_expect", "initial_cluster", "no_join" or none.
	CreatesCluster string `json:"creates_cluster,omitempty"`
	// HistoryCopy is the reason why the member may lack lock history that a voter has. It is empty
	// once the member has copied that history.
	HistoryCopy string `json:"history_copy,omitempty"`
}

// Values of MemberReport.Disk. The empty string means that the disk works.
const (
	DiskFull    = "full"    // the free space is below the node's threshold
	DiskStalled = "stalled" // log writes take more than a second
)

// A HealthWarning is an element of ClusterHealth.Warnings.
type HealthWarning struct {
	Check   string `json:"check"` // "zones", "distance", "leaders", "members", "load", "history" or "settings"
	Message string `json:"message"`
	Advice  string `json:"advice"`
}
