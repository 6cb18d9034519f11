package httpapi

import (
	"context"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/security/impersonate"
)

// getHistory returns the merged history of all nodes, for one lock or for a prefix.
func (a *API) getHistory(req *request) (*response, error) {
	q, err := parseHistoryQuery(req)
	if err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	if relay := a.opts.RelayHistory; relay != nil {
		ctx = impersonate.WithRelay(ctx, func(ctx context.Context, node uint64, frame []byte) ([]byte, error) {
			return relay(ctx, req.identity, node, frame)
		})
	}
	h, err := req.client.QueryHistory(ctx, q)
	if err != nil {
		return nil, err
	}
	return jsonResponse(apitypes.NewHistory(h))
}

func parseHistoryQuery(req *request) (q client.HistoryQuery, err error) {
	var params struct {
		Name     *string   `json:"name"`
		Prefix   *string   `json:"prefix"`
		Search   string    `json:"search"`
		Since    string    `json:"since"`
		Until    string    `json:"until"`
		Ended    []string  `json:"ended"`
		Outcomes []string  `json:"outcome"`
		Latest   bool      `json:"latest"`
		Limit    pageLimit `json:"limit"`
	}
	if err := req.decode(&params); err != nil {
		return q, err
	}
	if params.Name != nil {
		if err := req.resolveName("name", *params.Name); err != nil {
			return q, err
		}
	}
	q = client.HistoryQuery{Name: req.name, Search: params.Search, Latest: params.Latest, Limit: int(params.Limit)}
	if params.Prefix != nil {
		if req.name != "" {
			return q, invalidRequest("prefix and name are mutually exclusive")
		}
		q.Prefix = *params.Prefix
	}
	if q.Search != "" && q.Name != "" {
		return q, invalidRequest("search and name are mutually exclusive")
	}
	if q.Since, err = parsePastTime("since", params.Since, req.arrivedAt); err != nil {
		return q, err
	}
	if q.Since.After(req.arrivedAt) {
		return q, invalidRequest("invalid since %q: the time is in the future", params.Since)
	}
	if q.Until, err = parsePastTime("until", params.Until, req.arrivedAt); err != nil {
		return q, err
	}
	if list := strings.Join(params.Ended, ","); list != "" {
		if q.Ended, err = apitypes.ParseEndReasons(list); err != nil {
			return q, invalidRequest("invalid ended: %v", err)
		}
	}
	if list := strings.Join(params.Outcomes, ","); list != "" {
		if q.Outcomes, err = apitypes.ParseOutcomes(list); err != nil {
			return q, invalidRequest("invalid outcome: %v", err)
		}
	}
	return q, nil
}

// parsePastTime parses the named parameter as an RFC 3339 time or as a duration before now. It
// returns the zero time if text is empty.
func parsePastTime(name, text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if age, ok := apitypes.ParseAge(text); ok {
		return now.Add(-age), nil
	}
	// An unescaped plus sign in the zone offset arrives as a space.
	t, err := time.Parse(time.RFC3339, strings.ReplaceAll(text, " ", "+"))
	if err != nil {
		return t, invalidRequest("invalid %s %q: use RFC 3339, or a duration such as 12h or 7d", name, text)
	}
	return t, nil
}
