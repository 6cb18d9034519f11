package httpapi

import (
	"net/http"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/internal/security/access"
)

const topUsual = 20

// history tells who has held a lock, as this node remembers it.
func (a *API) history(q *request) (*answer, error) {
	if err := q.parameters().err; err != nil {
		return nil, err
	}
	ctx, cancel := q.ctx()
	defer cancel()
	h, err := q.gateway.History(ctx, q.name)
	if err != nil {
		return nil, err
	}
	return shown(apitypes.HistoryOf(h))
}

func (a *API) top(q *request) (*answer, error) {
	p := q.parameters("limit")
	most := p.number("limit", topUsual, pageMost)
	if p.err != nil {
		return nil, p.err
	}
	ctx, cancel := q.ctx()
	defer cancel()
	t, err := q.gateway.Top(ctx, most)
	if err != nil {
		return nil, err
	}
	return shown(apitypes.TopOf(t))
}

// checkTokens tells what fencing tokens are worth, all at one moment.
func (a *API) checkTokens(q *request) (*answer, error) {
	var asked struct {
		Tokens []struct {
			Name  string `json:"name"`
			Token uint64 `json:"token"`
		} `json:"tokens"`
	}
	if err := q.read(&asked); err != nil {
		return nil, err
	}
	if len(asked.Tokens) == 0 {
		return nil, invalid("tokens is missing, or empty")
	}
	var tokens []client.NamedToken
	for _, t := range asked.Tokens {
		tokens = append(tokens, client.NamedToken(t))
	}
	ctx, cancel := q.ctx()
	defer cancel()
	checks, err := q.gateway.CheckTokens(ctx, tokens)
	if err != nil {
		return nil, err
	}
	told := struct {
		Tokens []apitypes.Check `json:"tokens"`
	}{}
	for i, c := range checks {
		told.Tokens = append(told.Tokens, apitypes.CheckOf(tokens[i], c))
	}
	return shown(told)
}

// sessions lists the living sessions in the order in which they were opened.
func (a *API) sessions(q *request) (*answer, error) {
	p := q.parameters("after", "limit")
	room, after := p.number("limit", pageUsual, pageMost), p.index("after")
	if p.err != nil {
		return nil, p.err
	}
	ctx, cancel := q.ctx()
	defer cancel()
	told := struct {
		Sessions []apitypes.Session `json:"sessions"`
		Next     uint64             `json:"next,omitempty"` // to be sent as after; not there at the end
	}{Sessions: []apitypes.Session{}}
	for s, err := range q.gateway.Sessions(ctx, client.AfterIndex(after)) {
		if err != nil {
			return nil, err
		}
		if len(told.Sessions) == room {
			told.Next = told.Sessions[room-1].Index
			break
		}
		told.Sessions = append(told.Sessions, apitypes.SessionOf(s))
	}
	return shown(told)
}

// minute is what happened in a minute to a lock, or to all.
type minute struct {
	Waited  int64 `json:"waited_ms"`  // by all requests together
	Longest int64 `json:"longest_ms"` // wait that ended
	Held    int64 `json:"held_ms"`    // by all holders together
}

// timeline tells what happened in each minute of the last hour, as this node has seen it.
func (a *API) timeline(q *request) (*answer, error) {
	p := q.parameters("name")
	if p.err != nil {
		return nil, p.err
	}
	if err := q.may(access.See, p.Get("name")); err != nil {
		return nil, err
	}
	minutes, last := a.o.Timeline(p.Get("name"))
	told := struct {
		Step    int64    `json:"step_ms"`
		Last    int64    `json:"last_ms"`
		Minutes []minute `json:"minutes"` // oldest first; fewer if the node does not remember more
	}{apitypes.Milliseconds(time.Minute), apitypes.Milliseconds(last), []minute{}}
	for _, m := range minutes {
		told.Minutes = append(told.Minutes, minute{apitypes.Milliseconds(m.Waited), apitypes.Milliseconds(m.Longest), apitypes.Milliseconds(m.Held)})
	}
	return shown(told)
}

// may refuses what the access rules do not allow the caller. It is for what is not asked over the client port, which does so itself.
func (q *request) may(v access.Verb, name string) error {
	if q.who == nil {
		return nil
	}
	if _, ok := q.who.May(v, name); ok {
		return nil
	}
	status, code := http.StatusForbidden, "forbidden"
	if q.who.Name == access.Anonymous {
		status, code = http.StatusUnauthorized, "unauthenticated"
	}
	return &problem{Status: status, Code: code, Detail: q.who.Refusal(v, name), Exit: apitypes.ExitDenied}
}

func (a *API) cluster(q *request) (*answer, error) {
	if err := q.parameters().err; err != nil {
		return nil, err
	}
	if q.who != nil && !q.who.Somewhere(access.See) && !q.who.Somewhere(access.Admin) {
		return nil, q.may(access.See, "")
	}
	ctx, cancel := q.ctx()
	defer cancel()
	known, err := a.o.Cluster(ctx, q.who)
	if err != nil {
		return nil, err
	}
	return shown(known)
}
