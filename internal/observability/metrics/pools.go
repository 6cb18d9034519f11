package metrics

import (
	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/metric"

	"github.com/lockd/lockd/internal/protocol/locktypes"
)

// maxPools limits the pools that have series, because only the state budget limits the number of
// pools. With five item states, a metric then has no more series than a full job table needs.
const maxPools = 10_000

// poolInstruments reports the pools. Items and members have no series of their own.
type poolInstruments struct {
	count, items, members, waiters metric.Int64ObservableGauge
}

func (p *poolInstruments) create(b *observableBuilder) {
	p.count = b.gauge("lockd.pools", "{pool}",
		"Pools. Only the first 10,000 by name have series of their own. Same on every node.")
	p.items = b.gauge("lockd.pool.items", "{item}",
		"Items of a pool that are free, held, moving, overdue or delayed. Same on every node.")
	p.members = b.gauge("lockd.pool.members", "{member}", "Members of a pool. Same on every node.")
	p.waiters = b.gauge("lockd.pool.waiters", "{waiter}",
		"Requests waiting for any item of a pool, without those of members. Same on every node.")
}

func (p *poolInstruments) observe(observer metric.Observer, pools []locktypes.PoolStatus) {
	observer.ObserveInt64(p.count, int64(len(pools)))
	for i := range min(len(pools), maxPools) {
		p.observePool(observer, &pools[i])
	}
}

func (p *poolInstruments) observePool(observer metric.Observer, pool *locktypes.PoolStatus) {
	name := attribute.String("lockd.pool.name", pool.Name)
	observeItems := func(state locktypes.ItemState, count uint32) {
		observer.ObserveInt64(p.items, int64(count), withAttrs(name, attribute.String("lockd.state", state.String())))
	}
	// The moving and delayed shards include those of removed items, so the sum can exceed the size.
	notHeld := min(pool.Free+pool.Moving+pool.Delayed, pool.Size)
	observeItems(locktypes.ItemFree, pool.Free)
	observeItems(locktypes.ItemHeld, pool.Size-notHeld)
	observeItems(locktypes.ItemMoving, pool.Moving-pool.Overdue)
	observeItems(locktypes.ItemOverdue, pool.Overdue)
	observeItems(locktypes.ItemDelayed, pool.Delayed)
	byName := withAttrs(name)
	observer.ObserveInt64(p.members, int64(pool.Members), byName)
	observer.ObserveInt64(p.waiters, int64(pool.Waiting), byName)
}
