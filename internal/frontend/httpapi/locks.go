package httpapi

import (
	"cmp"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// Limits for reading locks.
const (
	defaultPageSize   = 100
	maxPageSize       = 1000
	maxEntriesPerLock = 1000 // maximum holders, and maximum waiters, returned for one lock
	// maxExplainedEntries is the same limit for an explanation, which every refusal includes.
	maxExplainedEntries = 1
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

// listParams holds the parameters of a lock listing.
type listParams struct {
	Prefix    string    `json:"prefix"`
	After     string    `json:"after"`
	Limit     pageLimit `json:"limit"`
	Delimiter string    `json:"delimiter"`
	Totals    bool      `json:"totals"`
	Search    string    `json:"search"`
	HeldBy    *string   `json:"held_by"`
	HeldOn    *string   `json:"held_on"`
	HeldFor   *duration `json:"held_for"`
	Stale     bool      `json:"stale"`
}

// listLocks lists locks sorted by name. If a delimiter is given, names that contain it after the
// prefix are collapsed into groups, like directories.
func (a *API) listLocks(req *request) (*response, error) {
	var params listParams
	if err := req.decode(&params); err != nil {
		return nil, err
	}
	limit, filters := cmp.Or(int(params.Limit), defaultPageSize), params.holderFilters()
	options := append(apitypes.ReadOptions(params.Stale), client.WithHolder(), pageSizeFor(limit),
		client.AfterName(params.After), client.NameContains(params.Search), client.GroupBy(params.Delimiter))
	page := &lockPage{Locks: []any{}, Groups: []string{}}
	if params.Totals {
		if params.Delimiter == "" {
			return nil, invalidRequest("totals requires a delimiter, such as delimiter=/")
		}
		page.GroupTotals = map[string]apitypes.GroupTotals{}
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	var last string
	for s, err := range req.client.List(ctx, params.Prefix, append(options, filters...)...) {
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
func (params *listParams) holderFilters() (options []client.ReadOption) {
	if params.HeldBy != nil {
		options = append(options, client.HeldBy(*params.HeldBy))
	}
	if params.HeldOn != nil {
		options = append(options, client.HeldOn(*params.HeldOn))
	}
	if params.HeldFor != nil {
		options = append(options, client.HeldFor(time.Duration(*params.HeldFor)))
	}
	return options
}
