package httpapi

import (
	"cmp"
	"strconv"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// listSessions lists the active sessions, oldest first.
func (a *API) listSessions(req *request) (*response, error) {
	var params struct {
		After string    `json:"after"`
		Limit pageLimit `json:"limit"`
		Stale bool      `json:"stale"`
	}
	if err := req.decode(&params); err != nil {
		return nil, err
	}
	after, err := strconv.ParseUint(cmp.Or(params.After, "0"), 10, 64) // empty for the first page
	if err != nil {
		return nil, invalidRequest("invalid after %.24q: use next from the previous page", params.After)
	}
	limit := cmp.Or(int(params.Limit), defaultPageSize)
	options := append(apitypes.ReadOptions(params.Stale), client.AfterIndex(after), pageSizeFor(limit))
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
	var params struct {
		Stale bool `json:"stale"`
	}
	if err := req.decode(&params); err != nil {
		return nil, err
	}
	options := append(apitypes.ReadOptions(params.Stale), client.WithLocks())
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
