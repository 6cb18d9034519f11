package httpapi

import (
	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// listSessions lists the active sessions, oldest first.
func (a *API) listSessions(req *request) (*response, error) {
	p := req.query("after", "limit")
	limit, after := p.positiveInt("limit", defaultPageSize, maxPageSize), p.logIndex("after")
	if p.err != nil {
		return nil, p.err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	body := struct {
		Sessions []apitypes.Session `json:"sessions"`
		// Next is the "after" parameter for the next page. It is 0 on the last page.
		Next uint64 `json:"next,omitempty"`
	}{Sessions: []apitypes.Session{}}
	for s, err := range req.gateway.Sessions(ctx, client.AfterIndex(after)) {
		if err != nil {
			return nil, err
		}
		if len(body.Sessions) == limit {
			body.Next = body.Sessions[limit-1].Index
			break
		}
		body.Sessions = append(body.Sessions, apitypes.NewSession(s))
	}
	return jsonResponse(body)
}
