package httpapi

import (
	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// Limits for reading locks.
const (
	defaultPageSize   = 100
	maxPageSize       = 1000
	maxEntriesPerLock = 1000 // maximum holders, and maximum waiters, returned for one lock
)

// lockPage is one page of a lock listing.
type lockPage struct {
	Locks  []any    `json:"locks"`
	Groups []string `json:"groups"`
	// GroupTotals has an entry for each group. It is nil unless totals were requested.
	GroupTotals map[string]apitypes.GroupTotals `json:"group_totals,omitzero"`
	// Next is the "after" parameter for the next page. It is empty on the last page.
	Next string `json:"next,omitempty"`
}

// listLocks lists locks sorted by name. If a delimiter is given, names that contain it after the
// prefix are collapsed into groups, like directories.
func (a *API) listLocks(req *request) (*response, error) {
	p := req.query("prefix", "after", "limit", "delimiter", "totals", "search", "held_by", "held_on", "held_for",
		"stale")
	limit, filters := p.limit(defaultPageSize), p.holderFilters()
	options := append(p.readOptions(), client.WithHolder(), pageSizeFor(limit), client.AfterName(p.Get("after")),
		client.NameContains(p.Get("search")), client.GroupBy(p.Get("delimiter")))
	page := &lockPage{Locks: []any{}, Groups: []string{}}
	if p.boolean("totals") {
		if p.Get("delimiter") == "" {
			return nil, invalidRequest("totals requires a delimiter, such as delimiter=/")
		}
		page.GroupTotals = map[string]apitypes.GroupTotals{}
	}
	if p.err != nil {
		return nil, p.err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	var last string
	for s, err := range req.client.List(ctx, p.Get("prefix"), append(options, filters...)...) {
		if err != nil {
			return nil, err
		}
		if len(page.Locks)+len(page.Groups) == limit {
			page.Next = last
			break
		}
		page.add(s, len(filters) > 0)
		last = s.Name
	}
	return jsonResponse(page)
}

func (page *lockPage) add(s client.Summary, filteredByHolder bool) {
	switch {
	case s.GroupSize > 0:
		page.Groups = append(page.Groups, s.Name)
		if page.GroupTotals != nil {
			page.GroupTotals[s.Name] = apitypes.NewGroupTotals(s)
		}
	case filteredByHolder:
		page.Locks = append(page.Locks, apitypes.NewHeldSummary(s))
	default:
		page.Locks = append(page.Locks, apitypes.NewListedLock(s))
	}
}

// pageSizeFor returns the client option for reading a page of limit entries. One further entry
// shows whether another page follows.
func pageSizeFor(limit int) client.ReadOption { return client.PageSize(min(limit+1, maxPageSize)) }

// holderFilters returns the client options for the parameters that filter locks by holder.
func (p *queryParams) holderFilters() (options []client.ReadOption) {
	if p.Has("held_by") {
		options = append(options, client.HeldBy(p.Get("held_by")))
	}
	if p.Has("held_on") {
		options = append(options, client.HeldOn(p.Get("held_on")))
	}
	if p.Has("held_for") {
		d, err := textvalue.ParseDuration(p.Get("held_for"))
		if err != nil {
			p.fail(invalidRequest("invalid duration %q for held_for (use e.g. 1h)", p.Get("held_for")))
		}
		options = append(options, client.HeldFor(d))
	}
	return options
}
