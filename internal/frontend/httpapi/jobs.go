package httpapi

import (
	"cmp"
	"errors"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
)

// listJobs returns the jobs that the caller may see. Without a limit, only the table's capacity
// bounds the response.
func (a *API) listJobs(req *request) (*response, error) {
	var params struct {
		Name    string    `json:"name"`
		Prefix  string    `json:"prefix"`
		Search  string    `json:"search"`
		Failing bool      `json:"failing"`
		After   string    `json:"after"`
		Limit   pageLimit `json:"limit"`
		Stale   bool      `json:"stale"`
	}
	if err := req.decode(&params); err != nil {
		return nil, err
	}
	if params.Name != "" && params.Prefix != "" {
		return nil, invalidRequest("name and prefix are mutually exclusive")
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	read := req.client.Jobs
	if params.Name != "" {
		read = req.client.Job
	}
	table, err := read(ctx, cmp.Or(params.Name, params.Prefix), apitypes.StaleOptions(params.Stale)...)
	if err != nil {
		return nil, err
	}
	filter := apitypes.JobFilter{
		Search: params.Search, OnlyFailing: params.Failing, After: params.After, Limit: int(params.Limit),
	}
	return jsonResponse(apitypes.NewJobTable(table, filter))
}

// forgetJob removes a job from the job table.
func (a *API) forgetJob(req *request) (*response, error) {
	if err := req.decodeName(); err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	switch err := req.client.ForgetJob(ctx, req.name); {
	case errors.Is(err, client.ErrNotFound):
		p := toProblem(err)
		p.Hint = "list the jobs with GET " + Prefix + "jobs"
		return nil, p
	case err != nil:
		return nil, err
	}
	return jsonResponse(apitypes.ForgottenJobs{Names: []string{req.name}})
}
