package httpapi

import (
	"context"
	"errors"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// Sizes of a page, and of one lock.
const (
	pageUsual = 100
	pageMost  = 1000
	toldMost  = 1000 // holders, and waiters, of one lock

	nameMost = 512
	skipFrom = 200 // names of one group in a row, after which the others are passed over
)

// page is a part of the list of locks.
type page struct {
	Locks  []any    `json:"locks"`
	Groups []string `json:"groups"`
	Next   string   `json:"next,omitempty"` // to be sent as after; not there at the end
}

// locks lists locks in the order of their names. With a delimiter, those whose names go on behind one are told as one group, as directories are.
func (a *API) locks(q *request) (*answer, error) {
	p := q.parameters("prefix", "after", "limit", "delimiter", "held_by", "held_on", "held_for")
	l := &listing{client: q.gateway, prefix: p.Get("prefix"), delimiter: p.Get("delimiter"), room: p.number("limit", pageUsual, pageMost)}
	l.begin(p.Get("after"))
	if p.Has("held_by") {
		l.options = append(l.options, client.HeldBy(p.Get("held_by")))
	}
	if p.Has("held_on") {
		l.options = append(l.options, client.HeldOn(p.Get("held_on")))
	}
	if p.Has("held_for") {
		d, err := time.ParseDuration(p.Get("held_for"))
		if err != nil {
			return nil, invalid("held_for=%q is no time, such as 1h", p.Get("held_for"))
		}
		l.options = append(l.options, client.HeldFor(d))
	}
	if p.err != nil {
		return nil, p.err
	}
	ctx, cancel := q.ctx()
	defer cancel()
	shown := &page{Locks: []any{}, Groups: []string{}}
	for more := true; more; {
		var err error
		if more, err = l.goOn(ctx, shown); err != nil {
			return nil, err
		}
	}
	return &answer{body: shown}, nil
}

// listing is a list of locks that is being made.
type listing struct {
	client            *gateway
	prefix, delimiter string
	options           []client.ReadOption
	room              int    // for so many more
	last              string // name or group that was told
	group             string // the last one that was told
	after             string // name that was looked at last, or passed over
}

// begin goes on behind what was told last before.
func (l *listing) begin(after string) {
	l.last, l.after = after, after
	if l.delimiter != "" && strings.HasSuffix(after, l.delimiter) {
		l.group, l.after = after, lastOf(after)
	}
}

// goOn lists on, until the end, or until it is better to begin anew behind a group. It reports whether there may be more.
func (l *listing) goOn(ctx context.Context, to *page) (more bool, err error) {
	inRow := 0
	for s, err := range l.client.List(ctx, l.prefix, append(l.options, client.AfterName(l.after))...) {
		if err != nil {
			return false, err
		}
		group := l.groupOf(s.Name)
		if group != "" && group == l.group {
			if inRow++; inRow == skipFrom {
				l.after = lastOf(group)
				return true, nil
			}
			continue
		}
		if l.room == 0 {
			to.Next = l.last
			return false, nil
		}
		l.room, l.last, inRow = l.room-1, s.Name, 0
		switch {
		case group != "":
			l.group, l.last = group, group
			to.Groups = append(to.Groups, group)
		case len(l.options) > 0:
			to.Locks = append(to.Locks, apitypes.HeldOf(s))
		default:
			to.Locks = append(to.Locks, apitypes.SummaryOf(s))
		}
	}
	return false, nil
}

// groupOf returns the name up to the first delimiter behind the prefix, with that; nothing if there is none.
func (l *listing) groupOf(name string) string {
	if l.delimiter == "" {
		return ""
	}
	head, _, found := strings.Cut(name[len(l.prefix):], l.delimiter)
	if !found {
		return ""
	}
	return l.prefix + head + l.delimiter
}

// lastOf returns a name behind which there is hardly one that begins with the group.
func lastOf(group string) string {
	return group + strings.Repeat("\U0010ffff", max(nameMost-len(group), 0)/len("\U0010ffff"))
}

// lockShown is a lock, and what would keep a request for it waiting.
type lockShown struct {
	apitypes.Lock
	Why apitypes.Why `json:"why"`
}

func (a *API) lock(q *request) (*answer, error) {
	if err := q.parameters().err; err != nil {
		return nil, err
	}
	ctx, cancel := q.ctx()
	defer cancel()
	name := q.name
	info, err := q.gateway.Get(ctx, name, client.Most(toldMost))
	if errors.Is(err, client.ErrNotFound) {
		info, err = client.LockInfo{Name: name}, nil // a name that nobody uses is a lock that is free
	}
	if err != nil {
		return nil, err
	}
	var options []client.Option
	if info.Slots > 0 {
		options = append(options, client.Slots(info.Slots))
	}
	why, err := q.gateway.Why(ctx, name, options...)
	if err != nil {
		return nil, err
	}
	return shown(lockShown{apitypes.LockOf(info), apitypes.WhyOf(name, why)})
}
