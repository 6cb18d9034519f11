package httpapi

import (
	"context"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// Limits for reading locks.
const (
	defaultPageSize   = 100
	maxPageSize       = 1000
	maxEntriesPerLock = 1000 // maximum holders, and maximum waiters, returned for one lock

	maxNameLen = 512
	// skipThreshold is the number of names that the listing reads from one group before it seeks to
	// the end of that group.
	skipThreshold = 200
)

// lockPage is one page of a lock listing.
type lockPage struct {
	Locks  []any    `json:"locks"`
	Groups []string `json:"groups"`
	// Next is the "after" parameter for the next page. It is empty on the last page.
	Next string `json:"next,omitempty"`
}

// listLocks lists locks sorted by name. If a delimiter is given, names that contain it after the
// prefix are collapsed into groups, like directories.
func (a *API) listLocks(req *request) (*response, error) {
	p := req.query("prefix", "after", "limit", "delimiter", "held_by", "held_on", "held_for")
	l := &lister{
		client:    req.gateway,
		prefix:    p.Get("prefix"),
		delimiter: p.Get("delimiter"),
		remaining: p.positiveInt("limit", defaultPageSize, maxPageSize),
	}
	l.seek(p.Get("after"))
	if p.Has("held_by") {
		l.options = append(l.options, client.HeldBy(p.Get("held_by")))
	}
	if p.Has("held_on") {
		l.options = append(l.options, client.HeldOn(p.Get("held_on")))
	}
	if p.Has("held_for") {
		d, err := time.ParseDuration(p.Get("held_for"))
		if err != nil {
			return nil, invalidRequest("invalid duration %q for held_for (use e.g. 1h)", p.Get("held_for"))
		}
		l.options = append(l.options, client.HeldFor(d))
	}
	if p.err != nil {
		return nil, p.err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	page := &lockPage{Locks: []any{}, Groups: []string{}}
	for more := true; more; {
		var err error
		if more, err = l.scan(ctx, page); err != nil {
			return nil, err
		}
	}
	return &response{body: page}, nil
}

// lister builds a lockPage.
type lister struct {
	client            *gateway
	prefix, delimiter string
	options           []client.ReadOption
	remaining         int    // number of entries that still fit on the page
	lastEntry         string // last name or group returned
	lastGroup         string // last group returned
	startAfter        string // name after which the next scan starts
}

// seek positions the lister after the name or group that ended the previous page.
func (l *lister) seek(after string) {
	l.lastEntry, l.startAfter = after, after
	if l.delimiter != "" && strings.HasSuffix(after, l.delimiter) {
		l.lastGroup, l.startAfter = after, groupEnd(after)
	}
}

// scan appends entries until the page is full or no locks remain. It returns true if it stopped
// early to skip a large group and must be called again.
func (l *lister) scan(ctx context.Context, page *lockPage) (more bool, err error) {
	skipped := 0
	for s, err := range l.client.List(ctx, l.prefix, append(l.options, client.AfterName(l.startAfter))...) {
		if err != nil {
			return false, err
		}
		group := l.groupOf(s.Name)
		if group != "" && group == l.lastGroup {
			if skipped++; skipped == skipThreshold {
				l.startAfter = groupEnd(group)
				return true, nil
			}
			continue
		}
		if l.remaining == 0 {
			page.Next = l.lastEntry
			return false, nil
		}
		l.remaining, l.lastEntry, skipped = l.remaining-1, s.Name, 0
		switch {
		case group != "":
			l.lastGroup, l.lastEntry = group, group
			page.Groups = append(page.Groups, group)
		case len(l.options) > 0:
			page.Locks = append(page.Locks, apitypes.NewHeldSummary(s))
		default:
			page.Locks = append(page.Locks, apitypes.NewSummary(s))
		}
	}
	return false, nil
}

// groupOf returns the name up to and including the first delimiter after the prefix, or "" if there
// is no such delimiter.
func (l *lister) groupOf(name string) string {
	if l.delimiter == "" {
		return ""
	}
	head, _, found := strings.Cut(name[len(l.prefix):], l.delimiter)
	if !found {
		return ""
	}
	return l.prefix + head + l.delimiter
}

// groupEnd returns a name that sorts after practically every name in the group. It pads the group's
// prefix with the highest Unicode code point.
func groupEnd(group string) string {
	return group + strings.Repeat("\U0010ffff", max(maxNameLen-len(group), 0)/len("\U0010ffff"))
}
