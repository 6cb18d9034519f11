package httpapi

import (
	"context"
	"errors"
	"net/http"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/security/impersonate"
)

// lockResponse describes a lock and explains why a new request for it would have to wait.
type lockResponse struct {
	apitypes.Lock
	Why apitypes.Explanation `json:"why"`
}

func (a *API) getLock(req *request) (*response, error) {
	stale, err := req.decodeRead()
	if err != nil {
		return nil, err
	}
	ctx, cancel := req.timeoutContext()
	defer cancel()
	lock, err := req.readLock(ctx, stale)
	if err == nil {
		return jsonResponse(lock)
	}
	p := *toProblem(err)
	if stale || p.Status != http.StatusServiceUnavailable {
		return nil, err
	}
	p.Hint = "add stale=true to read this node's local state, which needs no leader"
	return nil, &p
}

// readLock reads the lock that the request refers to.
func (req *request) readLock(ctx context.Context, stale bool) (lockResponse, error) {
	options := []client.ReadOption{client.Limit(maxEntriesPerLock), client.WithLiveness()}
	explain := req.client.Explain
	if stale {
		options, explain = append(options, client.Stale()), req.client.ExplainStale
	}
	info, err := req.client.Get(ctx, req.name, options...)
	if errors.Is(err, client.ErrNotFound) {
		info, err = client.LockInfo{Name: req.name}, nil // an unused name is reported as a free lock
	}
	if err != nil {
		return lockResponse{}, err
	}
	var kind []client.Option
	if info.Slots > 0 {
		kind = append(kind, client.Slots(info.Slots))
	}
	why, err := explain(impersonate.WithEntryLimit(ctx, maxExplainedEntries), req.name, kind...)
	if err != nil {
		return lockResponse{}, err
	}
	explanation := apitypes.NewExplanation(req.name, why)
	explanation.UnusuallyLong = apitypes.AnyUnusuallyLong(why, info.Holders) // why lists only the first
	return lockResponse{apitypes.NewLock(info), explanation}, nil
}
