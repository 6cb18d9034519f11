package httpapi

import (
	"errors"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/apitypes"
)

// lockResponse describes a lock and explains why a new request for it would have to wait.
type lockResponse struct {
	apitypes.Lock
	Why apitypes.Explanation `json:"why"`
}

func (a *API) getLock(req *request) (*response, error) {
	if err := req.query().err; err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	name := req.name
	info, err := req.gateway.Get(ctx, name, client.Limit(maxEntriesPerLock))
	if errors.Is(err, client.ErrNotFound) {
		info, err = client.LockInfo{Name: name}, nil // an unused name is reported as a free lock
	}
	if err != nil {
		return nil, err
	}
	var options []client.Option
	if info.Slots > 0 {
		options = append(options, client.Slots(info.Slots))
	}
	why, err := req.gateway.Explain(ctx, name, options...)
	if err != nil {
		return nil, err
	}
	return jsonResponse(lockResponse{apitypes.NewLock(info), apitypes.NewExplanation(name, why)})
}
