package httpapi

import (
	"cmp"
	"net/http"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/security/access"
)

const defaultTopLimit = 20

func (a *API) getTop(req *request) (*response, error) {
	var params struct {
		Limit pageLimit `json:"limit"`
	}
	if err := req.decode(&params); err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	t, err := req.client.Top(ctx, cmp.Or(int(params.Limit), defaultTopLimit))
	if err != nil {
		return nil, err
	}
	return jsonResponse(apitypes.NewTop(t))
}

// checkTokens validates several fencing tokens in one atomic read.
func (a *API) checkTokens(req *request) (*response, error) {
	var params struct {
		Tokens []struct {
			Name  string `json:"name"`
			Token uint64 `json:"token"`
		} `json:"tokens"`
	}
	if err := req.decode(&params); err != nil {
		return nil, err
	}
	if len(params.Tokens) == 0 {
		return nil, invalidRequest("tokens is missing or empty")
	}
	var tokens []client.NamedToken
	for _, t := range params.Tokens {
		tokens = append(tokens, client.NamedToken(t))
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	checks, err := req.client.CheckTokens(ctx, tokens)
	if err != nil {
		return nil, err
	}
	body := struct {
		Tokens []apitypes.Check `json:"tokens"`
	}{}
	for i, c := range checks {
		body.Tokens = append(body.Tokens, apitypes.NewCheck(tokens[i], c))
	}
	return jsonResponse(body)
}

// minuteStats holds one minute of statistics for one lock or for all locks.
type minuteStats struct {
	TotalWait   int64 `json:"waited_ms"`  // total wait time of all requests
	LongestWait int64 `json:"longest_ms"` // longest completed wait
	TotalHold   int64 `json:"held_ms"`    // total hold time of all holders
}

// getTimeline returns this node's per-minute statistics for the last hour.
func (a *API) getTimeline(req *request) (*response, error) {
	var params struct {
		Name string `json:"name"`
	}
	if err := req.decode(&params); err != nil {
		return nil, err
	}
	if err := req.authorize(access.See, params.Name); err != nil {
		return nil, err
	}
	minutes, elapsed := a.opts.Timeline(params.Name)
	body := struct {
		Step    int64         `json:"step_ms"` // length of one interval
		Last    int64         `json:"last_ms"` // elapsed part of the current interval
		Minutes []minuteStats `json:"minutes"` // oldest first; may cover less than an hour
	}{apitypes.Milliseconds(time.Minute), apitypes.Milliseconds(elapsed), []minuteStats{}}
	for _, m := range minutes {
		body.Minutes = append(
			body.Minutes,
			minuteStats{
				apitypes.Milliseconds(m.Waited),
				apitypes.Milliseconds(m.Longest),
				apitypes.Milliseconds(m.Held),
			},
		)
	}
	return jsonResponse(body)
}

// authorize returns an error if the access rules deny the operation. Only operations that bypass
// the client port need it, because the client port enforces the rules itself.
func (req *request) authorize(v access.Verb, name string) error {
	if req.identity == nil {
		return nil
	}
	if _, ok := req.identity.Allows(v, name); ok {
		return nil
	}
	status, code := http.StatusForbidden, "forbidden"
	if req.identity.Name == access.Anonymous {
		status, code = http.StatusUnauthorized, "unauthenticated"
	}
	detail := req.identity.DenialMessage(v, name)
	return &problem{Status: status, Code: code, Detail: detail, ExitCode: apitypes.ExitDenied}
}

func (a *API) getCluster(req *request) (*response, error) {
	if err := req.decode(&struct{}{}); err != nil {
		return nil, err
	}
	if req.identity != nil && !req.identity.AllowsAny(access.See) && !req.identity.AllowsAny(access.Admin) {
		return nil, req.authorize(access.See, "")
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	report, err := a.opts.Cluster(ctx, req.identity)
	if err != nil {
		return nil, err
	}
	return jsonResponse(report)
}
