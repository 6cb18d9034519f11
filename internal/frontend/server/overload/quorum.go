package overload

import (
	"cmp"
	"slices"
	"time"
)

// reportLifetime is the time after which a voter that has stopped reporting no longer counts.
const reportLifetime = 2 * time.Second

// A quorum holds the time that each follower takes to receive and sync an entry without a queue.
type quorum struct {
	voters  int      // including the leader
	reports []report // fastest first
}

type report struct {
	node                uint64
	syncTime, roundTrip time.Duration
	syncedAt            time.Time // arrival of syncTime
}

func (r report) writeTime() time.Duration { return r.syncTime + r.roundTrip/2 }

func (q *quorum) recordSync(node uint64, syncTime time.Duration, now time.Time) {
	i := q.find(node)
	if i < 0 {
		i, q.reports = len(q.reports), append(q.reports, report{node: node})
	}
	q.reports[i].syncTime, q.reports[i].syncedAt = syncTime, now
	q.reports = slices.DeleteFunc(q.reports, func(r report) bool { return now.Sub(r.syncedAt) > reportLifetime })
	q.sort()
}

// recordRoundTrip ignores a node that has not reported its disk.
func (q *quorum) recordRoundTrip(node uint64, roundTrip time.Duration) {
	if i := q.find(node); i >= 0 {
		q.reports[i].roundTrip = roundTrip
		q.sort()
	}
}

func (q *quorum) find(node uint64) int {
	return slices.IndexFunc(q.reports, func(r report) bool { return r.node == node })
}

func (q *quorum) sort() {
	slices.SortFunc(q.reports, func(a, b report) int { return cmp.Compare(a.writeTime(), b.writeTime()) })
}

// writeTime returns the time that the fastest majority takes, given the time of the leader.
func (q *quorum) writeTime(leader time.Duration) time.Duration {
	needed := q.voters / 2 // followers in a majority that includes the leader
	if needed == 0 || len(q.reports) < needed {
		return leader
	}
	if len(q.reports) > needed { // another follower can replace the leader
		leader = min(leader, q.reports[needed].writeTime())
	}
	return max(leader, q.reports[needed-1].writeTime())
}
