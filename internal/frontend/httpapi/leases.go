package httpapi

import (
	"net/url"
	"strings"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/httpinput"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// leaseURL returns the URL of a lease, relative to the base URL of the API. A proxy may change or
// reject encoded slashes in a path, so a reference with slashes goes into the query string. That is
// unnecessary if the name has arrived in the path of this request.
func (req *request) leaseURL(ref client.LeaseRef) string {
	if !req.hasPathParam && strings.ContainsAny(ref.Name, `/\;`) {
		return Prefix + "leases?lease=" + url.QueryEscape(ref.String())
	}
	return Prefix + "leases/" + url.PathEscape(ref.String())
}

// lease returns the lease that req.name refers to.
func (req *request) lease() (*client.Lease, error) {
	ref, err := client.ParseLeaseRef(req.name)
	// Do not return err itself, because its message may contain the secret lease ID.
	if err != nil {
		return nil, invalidRequest("invalid lease reference: use the url that was returned with the lease")
	}
	return req.client.Lease(ref), nil
}

func (a *API) renew(req *request) (*response, error) {
	var params struct {
		Lease string    `json:"lease"`
		TTL   *leaseTTL `json:"ttl"`
		Value *string   `json:"value"`
	}
	err := req.decode(&params, func() error {
		if params.Value != nil {
			return invalidRequest("a renewal cannot set value; use the method PATCH")
		}
		return req.resolveName("lease", params.Lease)
	})
	if err != nil {
		return nil, err
	}
	l, err := req.lease()
	if err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	if err := l.Renew(ctx, req.resolveTTL(params.TTL)); err != nil {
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
	if err := req.decode(&params, func() error { return req.resolveName("lease", params.Lease) }); err != nil {
		return nil, err
	}
	if params.Value == nil {
		return nil, invalidRequest("missing value; to renew a lease, use the method PUT")
	}
	l, err := req.lease()
	if err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	return &response{}, l.SetValue(ctx, []byte(*params.Value))
}

// release ends a lease. The parameter "after" is limited to a route that 0.2.0 does not have,
// because that version would ignore the parameter and free the lock immediately.
func (a *API) release(req *request) (*response, error) {
	var params struct {
		Lease    string   `json:"lease"`
		After    duration `json:"after"`
		Outcome  string   `json:"outcome"`
		ExitCode *int64   `json:"exit_code"`
		Message  string   `json:"message"`
	}
	if err := req.decode(&params, func() error { return req.resolveName("lease", params.Lease) }); err != nil {
		return nil, err
	}
	if params.After != 0 && req.hasPathParam {
		return nil, invalidRequest("send a delayed release as DELETE /v1/leases with the parameters lease and after; " +
			"on this path, an older node would ignore after")
	}
	l, err := req.lease()
	if err != nil {
		return nil, err
	}
	result, err := apitypes.ParseResult(params.Outcome, params.ExitCode, params.Message)
	switch {
	case err != nil && req.hasPathParam: // earlier releases accept any parameter on this route
		httpinput.Warn(req.w, err.Error()+"; the lease is released without an outcome")
	case err != nil:
		return nil, invalidRequest("%v; the lease was not released", err)
	case result != (client.Result{}):
		_ = l.SetResult(result) // ParseResult has checked the outcome
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	return &response{}, l.ReleaseAfter(ctx, time.Duration(params.After))
}
