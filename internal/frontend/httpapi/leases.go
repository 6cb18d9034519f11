package httpapi

import (
	"net/url"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/security/impersonate"
)

// leaseURL returns the URL of a lease, relative to the base URL of the API. A proxy may change or
// reject encoded slashes in a path, so a reference with slashes goes into the query string. That is
// unnecessary if the name has arrived in the path of this request.
func (req *request) leaseURL(ref client.LeaseRef) string {
	wasInPath := req.hasPathParam && ref.Name == req.name
	if !wasInPath && strings.ContainsAny(ref.Name, `/\;`) {
		return Prefix + "leases?lease=" + url.QueryEscape(ref.String())
	}
	return Prefix + "leases/" + url.PathEscape(ref.String())
}

// lease returns the lease that the path or the parameter "lease" refers to.
func (req *request) lease(param string) (*client.Lease, error) {
	if err := req.resolveName("lease", param); err != nil {
		return nil, err
	}
	ref, err := client.ParseLeaseRef(req.name)
	// Do not return err itself, because its message may contain the secret lease ID.
	if err != nil {
		return nil, invalidRequest("invalid lease reference: use the url that was returned with the lease")
	}
	return req.client.Lease(ref), nil
}

func (a *API) renew(req *request) (*response, error) {
	var params struct {
		Lease string   `json:"lease"`
		TTL   leaseTTL `json:"ttl"`
		Value *string  `json:"value"`
	}
	if err := req.decode(&params); err != nil {
		return nil, err
	}
	if params.Value != nil {
		return nil, invalidRequest("a renewal cannot set value; use the method PATCH")
	}
	l, err := req.lease(params.Lease)
	if err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	if err := l.Renew(impersonate.WithoutFloor(ctx), params.TTL.orDefault()); err != nil {
		return nil, err
	}
	return jsonResponse(renewResponse{req.validity(l), apitypes.NewPendingBreak(l.Broken())})
}

// renewResponse is the response to a successful renewal.
type renewResponse struct {
	leaseValidity
	Break *apitypes.PendingBreak `json:"break,omitempty"`
}

// setValue replaces the value of a lease without renewing it.
func (a *API) setValue(req *request) (*response, error) {
	var params struct {
		Lease string  `json:"lease"`
		Value *string `json:"value"`
	}
	if err := req.decode(&params); err != nil {
		return nil, err
	}
	if params.Value == nil {
		return nil, invalidRequest("missing value; to renew a lease, use the method PUT")
	}
	l, err := req.lease(params.Lease)
	if err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	return &response{}, l.SetValue(ctx, []byte(*params.Value))
}

// release ends a lease.
func (a *API) release(req *request) (*response, error) {
	var params struct {
		Lease    string   `json:"lease"`
		After    duration `json:"after"`
		Outcome  string   `json:"outcome"`
		ExitCode *int64   `json:"exit_code"`
		Message  string   `json:"message"`
	}
	if err := req.decode(&params); err != nil {
		return nil, err
	}
	l, err := req.lease(params.Lease)
	if err != nil {
		return nil, err
	}
	result, err := apitypes.ParseResult(params.Outcome, params.ExitCode, params.Message)
	if err != nil {
		return nil, invalidRequest("%v; the lease was not released", err)
	}
	if result != (client.Result{}) {
		_ = l.SetResult(result) // ParseResult has checked the outcome
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	if result.Outcome == client.OutcomeSucceeded {
		return &response{}, req.reportSuccess(ctx, l, time.Duration(params.After))
	}
	return &response{}, l.ReleaseAfter(ctx, time.Duration(params.After))
}
