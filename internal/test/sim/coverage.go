package sim

import (
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/raft/rafttest"
)

// ExpectedEvents returns the names of the faults and rare code paths that a large batch of seeds
// must exercise at least once.
func ExpectedEvents() []string {
	want := []string{
		// Clients and their connections.
		"break",
		"connection stalled",
		"long disk stall",
		"client pause",
		"client suspend",
		"client kill",
		"client exit",
		"call abandoned",
		"second connection",
		"third node",
		"jeopardy",
		"urgent keepalive",
		"session lost",
		"campaign",
		"tokens checked",
		"lease renewed",
		"lease released",
		"lease abandoned",
		"lease expired",
		"lease taken over",
		"lease takeover rejected",
		"lease lost",
		"short lease",
		"lease released with a delay",
		"key put",
		"several keys put",
		"key replaced",
		"key renew",
		"key shortened",
		"key delete",
		"key update rejected: " + locktable.NotHeld.String(),
		"key update rejected: " + locktable.WrongKind.String(),
		"key update rejected: " + locktable.BeingBroken.String(),
		"key update rejected: " + locktable.Embargo.String(),
		"key update with an unknown outcome",
		"duplicate key update",
		"orphaned key broken",
		"hold retained",
		"holders with different limits",
		"grant in a crowded session",
		"revocation sent on a new connection",
		// Traffic between nodes.
		"service message dropped",
		"service message duplicated",
		"service message delayed",
		"service message dropped by a partition",
		"command forwarded",
		"forwarded command timed out",
		"no leader",
		"no quorum",
		"disconnect reported",
		"disconnected waiter expired",
		"client limit reached",
		// Leaders.
		"leadership",
		"tick",
		"session expired",
		"expiry proposal failed",
		"round finished after leadership ended",
		"leader loop stalled",
		"round started by a stale leader",
		"response held for its read index",
		// State machines.
		"checkpoint flushed",
		"crash during a checkpoint flush",
		"checkpoint corrupt",
		"snapshot replaced the lock table",
		"connection closed after a snapshot",
		"backup",
		"restore",
		"restore without embargo",
	}
	for _, kind := range rafttest.Expected() {
		// Skip the counters of rafttest's register workload, which this simulator replaces.
		if !strings.HasPrefix(kind, "refused: ") && !strings.HasPrefix(kind, "read on ") {
			want = append(want, kind)
		}
	}
	slices.Sort(want)
	return want
}

// Stats holds the counters of a run.
type Stats struct {
	Commits, Grants, Rounds int
	Faults                  map[string]int // occurrences of each fault and rare code path
}
