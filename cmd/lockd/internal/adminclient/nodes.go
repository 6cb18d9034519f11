package adminclient

import (
	"context"
	"slices"
	"strings"
	"sync"

	client "github.com/lockd/lockd/client/go"
)

// A NodeResponse is the result of a status request to the client port of a node.
type NodeResponse struct {
	Node   client.Node
	Status client.Status // valid only if Err is nil
	Err    error
}

// IsLeader reports whether the node has responded as the leader.
func (r NodeResponse) IsLeader() bool {
	return r.Err == nil && !r.Status.Removed && r.Status.Leader == r.Node.ID
}

// QueryNodes requests the status of all nodes concurrently, and returns the results sorted by name.
// It blocks for at most [StatusTimeout].
func QueryNodes(ctx context.Context, cl *client.Client, nodes []client.Node) []NodeResponse {
	ctx, cancel := context.WithTimeout(ctx, StatusTimeout)
	defer cancel()
	responses := make([]NodeResponse, len(nodes))
	var wg sync.WaitGroup
	for i, n := range nodes {
		wg.Go(func() {
			s, err := cl.Status(ctx, n.Address)
			responses[i] = NodeResponse{Node: n, Status: s, Err: err}
		})
	}
	wg.Wait()
	slices.SortFunc(responses, func(a, b NodeResponse) int { return strings.Compare(a.Node.Name, b.Node.Name) })
	return responses
}
