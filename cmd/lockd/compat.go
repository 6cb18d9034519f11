package main

import (
	"fmt"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/lockd"
)

// This file defines the JSON values that are worded differently from the table output. Scripts
// compare them, so they must stay exactly as in release 0.2.0. The tables are free to change.

// jsonNodeState returns the "state" of a node in the JSON output of "lockd cluster status".
func jsonNodeState(s lockd.ServerHealth) string {
	switch {
	case s.Fit:
		return "well, " + apitypes.ApproxDuration(time.Duration(s.Healthy)*time.Millisecond)
	case s.Silent > 0:
		return "silent, " + apitypes.ApproxDuration(time.Duration(s.Silent)*time.Millisecond)
	}
	return "unwell"
}

// jsonQuorum returns the "quorum" in the JSON output of "lockd cluster status". The health report
// is nil if the leader is unavailable.
func jsonQuorum(h *lockd.ClusterHealth) string {
	if h == nil {
		return "not known"
	}
	margin := "nothing can be decided"
	if h.Margin >= 0 {
		margin = fmt.Sprintf("%d more may fail", h.Margin)
	}
	voters := output.Plural(h.Voters, "voter", "voters")
	return fmt.Sprintf("%d of %s healthy, %d needed: %s", h.Healthy, voters, h.Needed, margin)
}
