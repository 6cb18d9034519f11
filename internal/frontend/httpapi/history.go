package httpapi

import (
	"context"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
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

func parseHistoryQuery(req *request) (client.HistoryQuery, error) {
	allowed := []string{"since", "until", "ended...", "outcome...", "latest", "limit", "name"}
	if req.name == "" {
		allowed = append(allowed, "prefix")
	}
	p := req.query(allowed...)
	if p.Has("name") {
		p.fail(req.resolveName("name", p.Get("name")))
		if p.Has("prefix") {
			p.fail(invalidRequest("prefix and name are mutually exclusive"))
		}
	}
	q := client.HistoryQuery{
		Name: req.name, Prefix: p.Get("prefix"), Limit: p.limit(0),
		Since: p.pastTime("since", req.arrivedAt), Until: p.pastTime("until", req.arrivedAt),
	}
	q.Latest = p.boolean("latest")
	if q.Since.After(req.arrivedAt) {
		return q, invalidRequest("invalid since %q: the time is in the future", p.Get("since"))
	}
	if list := strings.Join(p.Values["ended"], ","); list != "" {
		var err error
		if q.Ended, err = apitypes.ParseEndReasons(list); err != nil {
			return q, invalidRequest("invalid ended: %v", err)
		}
	}
	if list := strings.Join(p.Values["outcome"], ","); list != "" {
		var err error
		if q.Outcomes, err = apitypes.ParseOutcomes(list); err != nil {
			return q, invalidRequest("invalid outcome: %v", err)
		}
	}
	return q, p.err
}

// pastTime parses a parameter as an RFC 3339 time or as a duration before now. It returns the zero
// time if the parameter is absent.
func (p *queryParams) pastTime(name string, now time.Time) time.Time {
	text := p.Get(name)
	if text == "" {
		return time.Time{}
	}
	if age, ok := apitypes.ParseAge(text); ok {
		return now.Add(-age)
	}
	// An unescaped plus sign in the zone offset arrives as a space.
	t, err := time.Parse(time.RFC3339, strings.ReplaceAll(text, " ", "+"))
	if err != nil {
		p.fail(invalidRequest("invalid %s %q: use RFC 3339, or a duration such as 12h or 7d", name, text))
	}
	return t
}
