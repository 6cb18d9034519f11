package reads

import (
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// These limits bound the work of one List request, because no log entry can be applied while the
// request runs. The unit is the cost of examining one lock with a short name.
const (
	// maxPageCost is the cost at which a page ends. The client requests the remaining locks in
	// further pages.
	maxPageCost = 20_000
	// maxGroupCost is the cost at which the totals of a group are reported as partial. A group is
	// never split across pages, so a request costs at most about the sum of both limits.
	maxGroupCost = 20_000
)

// lister builds one page of a lock listing.
type lister struct {
	listFilter
	reply  *wire.ListReply
	budget page.Budget

	group          *wire.Summary // group that is being counted, or nil; points into reply.Locks
	groupStartCost int           // cost at which the counting of group started
}

// list fills reply with one page of locks. The caller has set reply.Clock.
//
// It scans only the prefixes that the caller may see. Hidden locks therefore do not affect the
// cursor, the groups or the page boundaries.
func (s *Service) list(t *locktable.Table, q *request.Query, req *wire.List, reply *wire.ListReply) {
	reply.Filtered = req.FilterByHolder
	reply.Searched = req.Search != ""
	reply.Grouped = req.Delimiter != ""
	now := time.Now()
	// The cluster time lags if no leader has reported it, so the age also considers the local
	// clock.
	age := func(since time.Duration) time.Duration {
		return max(reply.Clock-since, s.opts.History.Age(now, since))
	}
	l := lister{listFilter: newListFilter(req, age), reply: reply, budget: page.MaxBytes}
	from := l.start()
	for _, prefix := range q.VisiblePrefixes(req.Prefix) {
		for lock := range t.Scan(prefix, from) {
			if !l.visit(lock) {
				reply.More = true
				return
			}
		}
	}
}

// start returns the lowest name that the page can include.
func (l *lister) start() string {
	after := l.req.After
	switch {
	case after == "":
		return ""
	case l.groupOf(after) == after:
		return after + "\xff" // names are UTF-8, which never contains this byte
	}
	return after + "\x00"
}

// groupOf returns the name up to and including the first delimiter after the prefix, or "" if there
// is no such delimiter.
func (l *lister) groupOf(name string) string {
	rest, ok := strings.CutPrefix(name, l.req.Prefix)
	if !ok || l.req.Delimiter == "" {
		return ""
	}
	i := strings.Index(rest, l.req.Delimiter)
	if i < 0 {
		return ""
	}
	return name[:len(l.req.Prefix)+i+len(l.req.Delimiter)]
}

// visit adds a lock to the page if it matches the filters. It returns false if the page ends before
// the lock.
func (l *lister) visit(lock locktable.ScannedLock) bool {
	name := lock.Name()
	if l.group != nil && strings.HasPrefix(name, l.group.Name) {
		if l.cost-l.groupStartCost >= maxGroupCost {
			l.group.Partial = true
			return false
		}
		if hold, ok := l.match(lock); ok {
			l.addToGroup(lock, hold)
		}
		return true
	}
	// A cursor that equals the name of a group skips that group. The page therefore must not end
	// after a lock with such a name unless the group has been returned.
	if (l.cost >= maxPageCost && (l.group != nil || l.groupOf(l.reply.Next) != l.reply.Next)) ||
		len(l.reply.Locks) == page.Limit(l.req.Limit) {
		return false
	}
	l.group, l.groupStartCost = nil, l.cost
	hold, ok := l.match(lock)
	if !ok {
		l.reply.Next = name
		return true
	}
	return l.addEntry(lock, hold)
}

// addEntry appends the summary of a lock, or starts its group. It returns false if the response is
// full.
func (l *lister) addEntry(lock locktable.ScannedLock, hold locktable.ActiveHold) bool {
	group := l.groupOf(lock.Name())
	s := wire.Summary{Name: group}
	if group == "" {
		s = l.summarize(lock, hold)
	}
	if !l.budget.Reserve(len(s.Name), len(s.Metadata), len(s.Account), len(s.Result.Message)) {
		if l.reply.Next == group {
			l.reply.Next = l.reply.Locks[len(l.reply.Locks)-1].Name // do not skip the group
		}
		return false
	}
	l.reply.Locks, l.reply.Next = append(l.reply.Locks, s), s.Name
	if group != "" {
		l.group = &l.reply.Locks[len(l.reply.Locks)-1]
		l.addToGroup(lock, hold)
	}
	return true
}

func (l *lister) addToGroup(lock locktable.ScannedLock, hold locktable.ActiveHold) {
	held, waiting := lock.Counts()
	l.group.GroupSize++
	l.group.HolderCount += uint64(max(held, 0))
	l.group.WaiterCount += uint64(max(waiting, 0))
	if hold.Token != 0 {
		l.group.HeldFor = max(l.group.HeldFor, l.age(hold.Since))
	}
}

func (l *lister) summarize(lock locktable.ScannedLock, hold locktable.ActiveHold) wire.Summary {
	held, waiting := lock.Counts()
	s := wire.Summary{
		Name: lock.Name(), Limit: lock.Limit(), NewestToken: lock.Newest(), IsPool: lock.IsPool(),
		HolderCount: uint64(max(held, 0)), WaiterCount: uint64(max(waiting, 0)),
	}
	if hold.Token != 0 && (l.req.WithHolder || l.req.FilterByHolder) {
		s.Token = hold.Token
		s.Session = hold.Session.PublicRef()
		s.HeldFor = l.age(hold.Since)
		s.Metadata = hold.Metadata
		s.Account = hold.Account
		s.Breaking = hold.Breaking
		s.Retained, s.Result = hold.Retained, hold.WorkEnd.OrZero().Result
		if l.req.WithLiveness {
			lease := locktable.Holder{Until: hold.Until, TTL: hold.TTL, Retained: hold.Retained}
			lease.IsKey = hold.IsKey
			if hold.Until == locktable.Forever {
				lease = locktable.Holder{Since: hold.Since, IsKey: true}
			}
			s.Liveness = leaseLiveness(lease, l.reply.Clock)
		}
	}
	return s
}
