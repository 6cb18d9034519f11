package historystore

import (
	"cmp"
	"slices"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/holdorder"
)

func (r *Record) order() holdorder.Hold {
	return holdorder.Hold{
		Name: r.Name, Token: cmp.Or(r.Token, r.LastToken), Exclusive: r.Mode == locktable.Exclusive,
		Began: r.Began.UnixNano(), Ended: r.Ended.UnixNano(), BeganEstimated: r.BeganEstimated,
	}
}

// sortRecords sorts records of one kind by their end, oldest first.
func sortRecords(records []*Record) {
	if len(records) > 0 && records[0].Kind == FailedWait { // waits have no token to break a tie
		slices.SortFunc(records, func(a, b *Record) int {
			return cmp.Or(cmp.Compare(a.Session.Index, b.Session.Index), cmp.Compare(a.Seq, b.Seq))
		})
	}
	holdorder.Sort(records, func(r **Record) holdorder.Hold { return (*r).order() })
}

// redateSummaries moves a summary back if a wrong clock has put it after the last hold of its lock.
// Clients compare the two by time, so the summary would hide the outcome of that hold.
func (r *Result) redateSummaries() {
	if len(r.HoldSummaries) == 0 {
		return
	}
	lastHolds := make(map[string]*Record)
	for i := range r.Holds {
		lastHolds[r.Holds[i].Name] = &r.Holds[i]
	}
	for i := range r.HoldSummaries {
		s := &r.HoldSummaries[i]
		last := lastHolds[s.Name]
		if last != nil && s.Ended.After(last.Ended) && holdorder.Compare(s.order(), last.order()) < 0 {
			s.shift(last.Began.Sub(s.Ended))
		}
	}
}
