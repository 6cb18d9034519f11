package overload

import (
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
	node      uint64
	writeTime time.Duration
	at        time.Time
}

func (q *quorum) record(r report) {
	q.reports = slices.DeleteFunc(q.reports, func(old report) bool {
		return old.node == r.node || r.at.Sub(old.at) > reportLifetime
	})
	slower := slices.IndexFunc(q.reports, func(old report) bool { return old.writeTime > r.writeTime })
	if slower < 0 {
		slower = len(q.reports)
	}
	q.reports = slices.Insert(q.reports, slower, r)
}

// writeTime returns the time that the fastest majority takes, given the time of the leader.
func (q *quorum) writeTime(leader time.Duration) time.Duration {
	needed := q.voters / 2 // followers in a majority that includes the leader
	if needed == 0 || len(q.reports) < needed {
		return leader
	}
	if len(q.reports) > needed { // another follower can replace the leader
		leader = min(leader, q.reports[needed].writeTime)
	}
	return max(leader, q.reports[needed-1].writeTime)
}
