package historystore

import (
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// MaxPerMinute is the number of short, released holds of a lock that are recorded individually in
// each minute of cluster time. The same limit applies separately to failed waits.
const MaxPerMinute = 10

// maxCountedLocks is the number of locks that are counted in each minute. The records of further
// locks are never summarized.
const maxCountedLocks = 16384

// summarizer counts the routine records of one kind, and summarizes those above the limit.
type summarizer struct {
	kind   Kind // kind of the summaries
	minute uint64
	counts map[string]lockCount
	open   []Record // parts of summaries that are not queued yet
}

type lockCount struct {
	individual int32
	open       int32 // index in summarizer.open, if the record there is for this lock and minute
}

// maySummarize reports whether a short hold or a failed wait is routine.
func (r *Record) maySummarize() bool {
	return r.Kind == FailedWait ||
		(r.EndReason == locktable.Released && !r.Result.Outcome.Unfinished() && r.Waited < LongHold)
}

// absorb adds r to a summary and returns true, unless r must be recorded individually. The cluster
// time of its log entry is clock.
func (s *summarizer) absorb(r *Record, clock time.Duration) bool {
	if minute := uint64(clock / time.Minute); minute != s.minute || s.counts == nil {
		s.minute, s.counts = minute, make(map[string]lockCount)
	}
	count, known := s.counts[r.Name]
	if count.individual < MaxPerMinute {
		if known || len(s.counts) < maxCountedLocks {
			count.individual++
			s.counts[r.Name] = count
		}
		return false
	}
	if i := int(count.open); i >= len(s.open) || s.open[i].Minute != s.minute || s.open[i].Name != r.Name {
		count.open = int32(len(s.open))
		s.counts[r.Name] = count
		s.open = append(s.open, Record{Kind: s.kind, Name: r.Name, EndReason: r.EndReason, Minute: s.minute})
	}
	d := r.Ended.Sub(r.Began)
	if wire.Code(r.Outcome).EndsStandby() { // readers take the durations of a summary for contention
		d = 0
	}
	s.open[count.open].merge(&Record{
		Began: r.Began, Ended: r.Ended, BeganEstimated: r.BeganEstimated, Count: 1, Total: d, Longest: d,
		WaitKnown: r.WaitKnown, Waited: r.Waited, LongestWait: r.Waited, LastToken: r.Token,
	})
	return true
}

// appendOpen appends the encoded parts of summaries that are not queued yet.
func (s *summarizer) appendOpen(b []byte) []byte {
	for i := range s.open {
		b = appendRecord(b, &s.open[i])
	}
	return b
}
