package nodetypes

import (
	"fmt"
	"time"
)

// SnapshotInfo summarizes the contents of a snapshot.
type SnapshotInfo struct {
	Bytes       int64     // number of bytes read
	Saved       time.Time // when the snapshot was taken; see Undated
	Index, Term uint64    // last log entry in the snapshot
	Records     int
	Locks       int
	Sessions    int           // number of live sessions
	Clock       time.Duration // cluster time
	Token       uint64        // last token that was granted
	Incarnation [16]byte
	Voters      []string // Raft addresses of the voters
	// RemainingEmbargo is the time for which the cluster in the snapshot would still grant no locks
	// because of an earlier restore or recovery. It is usually zero.
	RemainingEmbargo time.Duration
	// LogError, if not nil, is the reason that the log of a data directory could not be applied.
	// The state is then that of the last checkpoint, which may lack the most recent changes.
	LogError error
	// KeysWithoutExpiry is the number of locks that Redis clients hold until they delete them.
	KeysWithoutExpiry int
	// Undated reports that the source does not record when it was taken. Saved is then its
	// modification time, which copying can change, or zero for a pipe.
	Undated bool
	// LongestTTL is the longest TTL of any session, lease or key in the snapshot, or zero if there
	// is none. Holds that were granted after the snapshot may have longer ones.
	LongestTTL time.Duration
}

// Restored is the result of lockd.Restore.
type Restored struct {
	SnapshotInfo
	// Seed is the token seed. The fencing tokens of the new cluster start above it.
	Seed uint64
	// Wait reports whether the new cluster starts with an embargo, which is a period during which
	// it grants no locks.
	Wait    bool
	WaitFor time.Duration // duration of the embargo after startup

	ReplacedCluster string   // cluster ID of the replaced node; empty if there is none
	ArchiveDir      string   // where the replaced files were moved; empty if there were none
	Warnings        []string // reasons why Seed may be too low, such as unreadable old directories
}

// Recovery describes the surviving node and the result of its recovery.
//
// Locks, Sessions, Token, Seed, Wait, WaitFor, Before, RemainingEmbargo and Warnings are set only
// after the recovery. They are zero in the value that is passed to lockd.RecoverOptions.Confirm.
type Recovery struct {
	Name, ClusterName string
	Voters            []string // Raft addresses of the voters in the latest configuration
	Needed            int      // quorum size of that configuration
	Votes             bool     // whether this node is a voter
	Removed           bool     // whether the latest configuration removes this node
	Checkpoint        uint64   // index of the last entry in the checkpoint
	// Index and Term identify the last log entry. Recover applies all entries, even uncommitted
	// ones.
	Index, Term uint64
	// Heard is the highest Raft term that the node has seen.
	Heard           uint64
	Locks, Sessions int    // number of locks and sessions in the recovered state
	Token           uint64 // last token that was granted
	// Seed is the token seed. The fencing tokens of the new cluster start above it.
	Seed uint64
	// Wait reports whether the new cluster starts with an embargo, which is a period during which
	// it grants no locks. WaitFor is the duration of the embargo.
	Wait    bool
	WaitFor time.Duration
	// Before is the path of the archive directory, which contains the node's files from before the
	// recovery.
	Before string

	OldClusterID string // ID of the old cluster
	// RemainingEmbargo is the time left of an embargo from an earlier restore or recovery.
	RemainingEmbargo time.Duration
	Warnings         []string // problems such as unreadable old directories, or tokens ahead of the clock
	// KeysWithoutExpiry and LongestTTL are like the fields of [SnapshotInfo]. They are set together
	// with Locks.
	KeysWithoutExpiry int
	LongestTTL        time.Duration
}

// Rank returns a value that orders the surviving nodes of one cluster, both as text and as a
// decimal number. The node with the highest rank is the best one to recover. The term counts first,
// because a deposed leader can have a longer log that lacks committed entries.
func (r Recovery) Rank() string { return fmt.Sprintf("%08d.%014d", r.Term, r.Index) }
