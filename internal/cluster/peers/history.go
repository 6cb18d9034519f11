package peers

import (
	"slices"

	"github.com/lockd/lockd/raft"
)

// HistoryCopyInProgress is the HistoryCopy in the report of a member whose copy has not failed.
const HistoryCopyInProgress = "in progress"

// HistoryProgress describes a node's unfinished copy of the lock history.
type HistoryProgress struct {
	Copied  []raft.PeerID `json:"copied,omitempty"`  // voters whose records the node has copied
	Stalled bool          `json:"stalled,omitempty"` // the copy has long received no data
}

// NeedsHistoryOf reports whether the node has yet to copy the history of a voter, and can be
// expected to finish that copy.
func (i *NodeInfo) NeedsHistoryOf(voter raft.PeerID) bool {
	if p := i.HistoryProgress; p != nil {
		return !p.Stalled && !slices.Contains(p.Copied, voter)
	}
	return i.Report.HistoryCopy == HistoryCopyInProgress // an older build reports no details
}
