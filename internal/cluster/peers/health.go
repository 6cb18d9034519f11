package peers

// ClusterHealth is what the leader knows of the nodes of its cluster.
type ClusterHealth struct {
	Leader  string         `json:"leader"` // name
	Term    uint64         `json:"term"`
	Voters  int            `json:"voters"`
	Healthy int            `json:"healthy_voters"`
	Needed  int            `json:"needed"` // of them, for a majority
	Margin  int            `json:"margin"` // how many more may fail; negative: nothing can be decided
	Action  string         `json:"autopilot"`
	Why     string         `json:"autopilot_why,omitempty"` // or what it waits for
	Servers []ServerHealth `json:"servers"`                 // by name
}

// ServerHealth is one node, as the leader sees it.
type ServerHealth struct {
	Name    string `json:"name"`
	ID      string `json:"id"`
	Role    string `json:"role"`            // leader, voter or learner
	Fit     bool   `json:"fit"`             // it answers the leader and is not behind
	Contact int64  `json:"last_contact_ms"` // since the leader last heard of it; negative: never
	Behind  uint64 `json:"behind"`          // entries that it does not have yet
	Gossip  string `json:"gossip"`          // alive, failed or left; empty: nobody gossips, or not with it
	Healthy int64  `json:"healthy_ms"`      // for how long without a break
	Silent  int64  `json:"silent_ms"`       // for how long neither gossip nor the leader has heard of it
	Relay   string `json:"relay,omitempty"` // the node by way of which the leader reaches it; empty: directly
}
