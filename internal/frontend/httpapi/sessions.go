package httpapi

import (
	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// listSessions lists the active sessions, oldest first.
func (a *API) listSessions(req *request) (*response, error) {
	p := req.query("after", "limit", "stale")
	limit, after := p.limit(defaultPageSize), p.logIndex("after")
	options := append(p.readOptions(), client.AfterIndex(after), pageSizeFor(limit))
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
	for s, err := range req.client.Sessions(ctx, options...) {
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

// getSession returns a session with its holds and its queued requests.
func (a *API) getSession(req *request) (*response, error) {
	p := req.query("stale")
	options := append(p.readOptions(), client.WithLocks())
	if p.err != nil {
		return nil, p.err
	}
	id, ok := parseID(req.name)
	if !ok {
		return nil, invalidRequest("invalid session ID %q: must be 32 hexadecimal digits", req.name)
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	s, err := req.client.SessionInfo(ctx, client.SessionID(id), options...)
	if err != nil {
		return nil, err
	}
	return jsonResponse(apitypes.NewSession(s))
}
