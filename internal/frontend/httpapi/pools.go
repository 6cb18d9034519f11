package httpapi

import (
	"cmp"
	"time"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/locktypes"
)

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
	pools, err := req.client.Pools(ctx, params.Prefix, apitypes.StaleOptions(params.Stale)...)
	if err != nil {
		return nil, err
	}
	return jsonResponse(apitypes.NewPoolList(pools))
}

// getPool returns a pool with its members and all of its items.
func (a *API) getPool(req *request) (*response, error) {
	stale, err := req.decodeRead()
	if err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	pool, members, err := apitypes.ReadPool(ctx, req.client.Client, req.name, stale)
	if err != nil {
		return nil, err
	}
	return jsonResponse(apitypes.NewPool(pool, members))
}

// setPool creates or replaces a pool.
func (a *API) setPool(req *request) (*response, error) {
	params := struct {
		Name   string   `json:"name"`
		Count  int      `json:"count"`
		Items  []string `json:"items"`
		Settle duration `json:"settle"`
	}{Settle: duration(locktypes.DefaultSettle)}
	if err := req.decodeNamed(&params, &params.Name); err != nil {
		return nil, err
	}
	if params.Settle == 0 { // The client would select the default.
		return nil, invalidRequest("settle must be at least %v", locktypes.MinSettle)
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	config := client.PoolConfig{Count: params.Count, Items: params.Items, Settle: time.Duration(params.Settle)}
	return &response{}, req.client.SetPool(ctx, req.name, config)
}

func (a *API) deletePool(req *request) (*response, error) {
	if err := req.decodeName(); err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	return &response{}, req.client.DeletePool(ctx, req.name)
}

// grantedItem is the part of a leaseResponse that describes an item of a pool.
type grantedItem struct {
	Item      string `json:"item"`
	PoolCount int    `json:"pool_count"` // 0 if the items are listed
}

// acquireItem acquires any free item of a pool as a lease.
func (a *API) acquireItem(req *request) (*response, error) {
	params := &acquireParams{anyItem: true}
	if err := req.decode(&params.leaseParams); err != nil {
		return nil, err
	}
	if err := cmp.Or(req.resolveName("name", params.Name), params.validate()); err != nil {
		return nil, err
	}
	params.Names = []string{req.name}
	return a.acquireLease(req, params)
}
