package nemesis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/test/checker"
	"github.com/lockd/lockd/internal/test/netlab"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/tier"
)

const (
	membersPerWorker = 2
	// minShardRuns is the minimum number of calls of a shard's function in a scenario.
	minShardRuns = 40
	// balanceTimeout is the time in which the pool must become balanced after all faults are
	// healed.
	balanceTimeout = 40 * time.Second
	// stableTime is how long the balanced shards must then keep running.
	stableTime = time.Second
)

func addMembers(c *workerConfig) { c.Members = membersPerWorker }

// TestNemesisShards runs a short scenario with the faults that move shards. It skews no clocks, so
// the overlay of a planted bug can take the place of the one that TestNemesis needs.
func TestNemesisShards(t *testing.T) {
	tier.Full(t)
	netlab.RequireRoot(t)
	const s = time.Second
	seed := seeds.First(t)
	p := plan{seed: seed, length: 18 * s, faults: []fault{
		{kind: killHolder, start: 3 * s, duration: 2 * s, seed: seed},
		{kind: killLeader, start: 6 * s, duration: 2 * s, seed: seed},
		{kind: pauseHolder, start: 9 * s, duration: 5 * s, seed: seed + 1},
		{kind: clientIsolation, start: 13 * s, duration: 5 * s, seed: seed + 2},
	}}
	dir := artifactDir(t)
	tb := newTestbed(t, dir, seed, true, func(c *workerConfig) {
		addMembers(c)
		c.Clients = 1
	})
	tb.runPlan(p)
	if err := errors.Join(tb.checkRecovery(), tb.checkLogs()); err != nil {
		t.Fatal(err)
	}
	result, err := checkHistory(dir, func([]string) checker.Options {
		return checker.Options{Minimum: checker.Minimum{Kinds: map[checker.Kind]int64{checker.Shard: minShardRuns}}}
	})
	if err != nil {
		t.Fatal(err)
	}
	if err := result.Err(); err != nil {
		t.Error(err)
	}
}

// waitBalanced waits until every shard runs, the members' numbers of shards differ by at most one,
// and no shard has started or stopped for stableTime.
func (tb *testbed) waitBalanced() error {
	for _, w := range tb.workers {
		if _, err := io.WriteString(w.stdin, calmCommand+"\n"); err != nil {
			return fmt.Errorf("worker %s: %w", w.config.Name, err)
		}
	}
	var members shardReport
	var changedAt time.Time
	err := tb.waitFor("every shard runs and the pool is balanced", balanceTimeout, func() bool {
		var current shardReport
		for _, w := range tb.workers {
			if report := w.shards.Load(); report != nil {
				current = append(current, *report...)
			}
		}
		if !slices.EqualFunc(current, members, slices.Equal) {
			members, changedAt = current, time.Now()
		}
		isComplete := len(members) == workerCount*membersPerWorker
		return isComplete && isBalanced(members) && time.Since(changedAt) >= stableTime
	})
	if err != nil {
		return fmt.Errorf("%w: the members run %v", err, members)
	}
	return nil
}

// isBalanced reports whether the members run each shard once, in numbers that differ by at most
// one.
func isBalanced(members shardReport) bool {
	var counts []int
	for _, shards := range members {
		counts = append(counts, len(shards))
	}
	all := slices.Concat(members...)
	for i := range all {
		isItem := func(s runningShard) bool { return s.Name == locktypes.ItemLock(poolName, fmt.Sprint(i)) }
		if all[i].Count != len(all) || !slices.ContainsFunc(all, isItem) {
			return false
		}
	}
	return len(all) > 0 && slices.Max(counts)-slices.Min(counts) <= 1
}

// deletePool deletes the pool, if the workers have created one.
func deletePool(ctx context.Context, c *client.Client) error {
	if err := c.DeletePool(ctx, poolName); !errors.Is(err, client.ErrNoPool) {
		return err
	}
	return nil
}
