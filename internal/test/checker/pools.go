package checker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
)

// poolReplayer keeps pools out of the model, which has no balancing rules. All locks share one
// token counter, so it applies the log to a real lock table to find the tokens that the model must
// skip. The checks that do not use the model verify the grants of those tokens.
//
// A session that uses a pool or its items must not use other locks.
type poolReplayer struct {
	names []string // of all pools in the log
	table *locktable.Table
}

// newPoolReplayer returns a replayer for a log that starts with the entry first.
func newPoolReplayer(first *Entry, commands []locktable.Command) (*poolReplayer, error) {
	p := &poolReplayer{table: locktable.NewTable()}
	for _, cmd := range commands {
		if c, ok := cmd.(*locktable.SetPool); ok && !slices.Contains(p.names, c.Name) {
			p.names = append(p.names, c.Name)
		}
	}
	p.table.RaiseToMinVersion()
	initial := &locktable.Incarnate{Incarnation: [16]byte{1}, Seed: first.Token, Exact: true}
	_, err := p.table.Apply(first.Index, first.Term, locktable.Encode(initial))
	return p, err
}

// covers reports whether name is a pool, or may be one of its items.
func (p *poolReplayer) covers(name string) bool {
	return slices.ContainsFunc(p.names, func(pool string) bool {
		return name == pool || strings.HasPrefix(name, pool+"/")
	})
}

// coversCommand reports whether cmd, which may be nil, concerns a pool.
func (p *poolReplayer) coversCommand(cmd locktable.Command) bool {
	switch c := cmd.(type) {
	case *locktable.SetPool:
		return true
	case *locktable.Acquire:
		return slices.ContainsFunc(c.Names, p.covers)
	case *locktable.Release:
		return p.covers(c.Name)
	case *locktable.Cancel:
		return p.covers(c.Name)
	default:
		return false
	}
}

// apply applies an entry after the first one, and returns the grants that concern pools. The early
// grants precede an event of another lock.
func (p *poolReplayer) apply(e *Entry) (early, late []locktable.Event, err error) {
	if index, _ := p.table.Index(); len(p.names) == 0 || e.Index <= index {
		return nil, nil, nil
	}
	if len(e.Command) == 0 {
		return nil, nil, p.table.Skip(e.Index, e.Term)
	}
	applied, err := p.table.Apply(e.Index, e.Term, e.Command)
	for _, event := range applied.Events {
		if !p.covers(event.Name) {
			early, late = append(early, late...), nil
		} else if event.Kind == locktable.HoldStarted {
			late = append(late, event)
		}
	}
	return early, late, err
}

// skipGrants makes the model skip the tokens of grants that concern pools.
func (rp *replayer) skipGrants(grants []locktable.Event) {
	for i := range grants {
		rp.model.SkipToken(grants[i].Token)
	}
}

// isPoolRequest reports whether m has one of the options that direct it to a pool.
func isPoolRequest(m *wire.Acquire) bool {
	return slices.ContainsFunc(m.Options, func(o wire.Option) bool { return o.Tag.IsForPools() })
}

// shardInterval returns the interval in which the function of a shard ran in a valid session. A
// release does not end it, because the client library must wait for the function.
func shardInterval(o *Operation, sessionDeadline int64) *holdInterval {
	return &holdInterval{
		token: o.Token, process: o.Process, keys: o.Keys, mode: Exclusive, pool: o.Pool, count: o.PoolCount,
		start: o.Call, end: min(o.End(), sessionDeadline), evidence: []*Operation{o},
	}
}

// checkShards checks that each shard starts with a higher token than before, and that the running
// shards of a pool have the same count. It ignores holds that are not shards.
func checkShards(intervals []*holdInterval, r *report) {
	slices.SortFunc(intervals, func(a, b *holdInterval) int {
		return cmp.Or(cmp.Compare(a.start, b.start), cmp.Compare(a.token, b.token))
	})
	lastByKey := map[string]*holdInterval{}
	lastToEnd := map[string]*holdInterval{} // by pool
	for _, iv := range intervals {
		if iv.pool == "" {
			continue
		}
		key := iv.keys[0]
		if last := lastByKey[key]; last != nil && last.token > iv.token {
			r.add("shards", fmt.Sprintf("shard %s started with a lower token than before", key), intervalHeap{last, iv})
		}
		lastByKey[key] = iv
		last := lastToEnd[iv.pool]
		if last != nil && last.end > iv.start && last.count != iv.count {
			r.add("shards", fmt.Sprintf("shards of %s ran with the counts %d and %d at %s",
				iv.pool, last.count, iv.count, formatTime(iv.start)), intervalHeap{last, iv})
		}
		if last == nil || iv.end > last.end {
			lastToEnd[iv.pool] = iv
		}
	}
}
