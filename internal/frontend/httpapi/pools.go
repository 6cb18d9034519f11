package httpapi

import "github.com/lockd/lockd/internal/frontend/apitypes"

// listPools returns the pools that the caller may see.
func (a *API) listPools(req *request) (*response, error) {
	var params struct {
		Prefix string `json:"prefix"`
		Stale  bool   `json:"stale"`
	}
	if err := req.decode(&params); err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	pools, err := req.client.Pools(ctx, params.Prefix, staleOptions(params.Stale)...)
	if err != nil {
		return nil, err
	}
	return jsonResponse(apitypes.NewPoolList(pools))
}

// getPool returns a pool with its members and all of its items.
func (a *API) getPool(req *request) (*response, error) {
	var params struct {
		Name  string `json:"name"`
		Stale bool   `json:"stale"`
	}
	if err := req.decode(&params); err != nil {
		return nil, err
	}
	if err := req.resolveName("name", params.Name); err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	pool, members, err := apitypes.ReadPool(ctx, req.client.Client, req.name, params.Stale)
	if err != nil {
		return nil, err
	}
	return jsonResponse(apitypes.NewPool(pool, members))
}
