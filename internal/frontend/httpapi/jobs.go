package httpapi

import (
	"errors"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// listJobs returns the jobs that the caller may see. The table's capacity bounds the response.
func (a *API) listJobs(req *request) (*response, error) {
	var params struct {
		Prefix string `json:"prefix"`
		Stale  bool   `json:"stale"`
	}
	if err := req.decode(&params); err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	var options []client.ReadOption
	if params.Stale {
		options = append(options, client.Stale())
	}
	table, err := req.client.Jobs(ctx, params.Prefix, options...)
	if err != nil {
		return nil, err
	}
	return jsonResponse(apitypes.NewJobTable(table))
}

// forgetJob removes a job from the job table.
func (a *API) forgetJob(req *request) (*response, error) {
	var params struct {
		Name string `json:"name"`
	}
	if err := req.decode(&params); err != nil {
		return nil, err
	}
	if err := req.resolveName("name", params.Name); err != nil {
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
