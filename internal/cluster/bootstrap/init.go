package bootstrap

import "context"

// InitRequests delivers an operator's "cluster init" requests to a node that has no cluster yet.
type InitRequests chan initRequest

// An initRequest is a request to create a single-node cluster. The result is sent on done.
type initRequest struct{ done chan error }

// Create requests a single-node cluster and blocks until it has been created. If the node rejects
// the request, nothing has changed. The joined channel must be closed once the node has a cluster.
func (r InitRequests) Create(ctx context.Context, joined <-chan struct{}) error {
	req := initRequest{done: make(chan error, 1)}
	select {
	case r <- req:
	case <-joined:
		return ErrHasCluster
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case err := <-req.done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
