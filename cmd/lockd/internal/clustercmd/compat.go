package clustercmd

import (
	"fmt"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/lockd"
)

// This file formats two fields in the JSON output of "lockd cluster status". Scripts compare their
// values, so the strings must stay exactly as they are, including their unusual wording.
// The table output shows the same information in standard terms, and its wording may change.

// jsonNodeState returns the value of a node's "state" field:
//
//   - "well, DURATION" if the node has been healthy for DURATION
//   - "silent, DURATION" if the node has been unreachable for DURATION
//   - "unwell" if the node is unhealthy for any other reason
func jsonNodeState(s lockd.ServerHealth) string {
	isHealthy := s.Fit
	timeHealthy := time.Duration(s.Healthy) * time.Millisecond
	timeUnreachable := time.Duration(s.Silent) * time.Millisecond
	switch {
	case isHealthy:
		return "well, " + textvalue.ApproxDuration(timeHealthy)
	case timeUnreachable > 0:
		return "silent, " + textvalue.ApproxDuration(timeUnreachable)
	}
	return "unwell"
}

// jsonQuorum returns the value of the "quorum" field, which summarizes the health of the voters.
// The argument h is the leader's health report, or nil if the leader is unavailable.
func jsonQuorum(h *lockd.ClusterHealth) string {
	if h == nil {
		return "not known"
	}
	tolerance := "nothing can be decided" // the quorum is lost
	if toleratedFailures := h.Margin; toleratedFailures >= 0 {
		tolerance = fmt.Sprintf("%d more may fail", toleratedFailures)
	}
	healthyVoters, quorumSize := h.Healthy, h.Needed
	voters := output.Plural(h.Voters, "voter", "voters")
	return fmt.Sprintf("%d of %s healthy, %d needed: %s", healthyVoters, voters, quorumSize, tolerance)
}
