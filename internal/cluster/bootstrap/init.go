package bootstrap

import "context"

// Requests bring to a node that has no cluster what its operators ask for.
type Requests chan request

// request asks the node to create a cluster alone.
type request struct{ done chan error }

// Create asks for a cluster of this node alone. It returns when there is one, or why there is none; nothing has changed then. Joined is closed
// when the node has found a cluster.
func (r Requests) Create(ctx context.Context, joined <-chan struct{}) error {
	w := request{done: make(chan error, 1)}
	select {
	case r <- w:
	case <-joined:
		return ErrHasCluster
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	select {
	case err := <-w.done:
		return err
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}
