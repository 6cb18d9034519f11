package reads

import (
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/frontend/server/page"
	"github.com/lockd/lockd/internal/frontend/server/request"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// Pools returns this node's copy of all pools, sorted by name. It bypasses the access rules.
func (s *Service) Pools() (pools []locktable.PoolStatus) {
	s.opts.Replica.View(func(t *locktable.Table) { pools = slices.Collect(t.Pools("")) })
	return pools
}

// getPool returns a pool and one page of its items. The permission to see a pool includes its
// items, because access rules apply to prefixes.
func getPool(t *locktable.Table, q *request.Query, req *wire.GetPool) *wire.PoolReply {
	reply, budget := &wire.PoolReply{ID: q.ID}, page.Budget(page.MaxBytes)
	reply.Pool, _ = t.Pool(req.Name)
	for item := range t.Items(req.Name, int(req.First)) {
		if len(reply.Items) == wire.MaxEntries || !budget.Reserve(len(item.Name), len(item.Metadata)) {
			break
		}
		reply.Items = append(reply.Items, wire.PoolItem(item))
	}
	return reply
}

// listPools returns one page of the pools that the caller may see.
func listPools(t *locktable.Table, q *request.Query, req *wire.ListPools) *wire.PoolsReply {
	reply := &wire.PoolsReply{ID: q.ID}
	for p := range t.Pools(max(req.Prefix, req.After)) {
		if !strings.HasPrefix(p.Name, req.Prefix) {
			break
		}
		if p.Name == req.After || !q.CanSee(p.Name) {
			continue
		}
		reply.More = len(reply.Pools) == wire.MaxEntries
		if reply.More {
			break
		}
		reply.Pools = append(reply.Pools, p)
	}
	return reply
}
