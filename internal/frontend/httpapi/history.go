package httpapi

import "github.com/lockd/lockd/internal/protocol/apitypes"

// getHistory returns the recent holds of a lock, as recorded by this node.
func (a *API) getHistory(req *request) (*response, error) {
	if err := req.query().err; err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	h, err := req.gateway.History(ctx, req.name)
	if err != nil {
		return nil, err
	}
	return jsonResponse(apitypes.NewHistory(h))
}
