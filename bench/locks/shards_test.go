package main

import (
	"context"
	"io"
	"testing"
	"time"
)

func TestShardTrialReportsEveryRow(t *testing.T) {
	small := shardTrial(shardSizes[0], 500*time.Millisecond)
	run := small.run
	small.run = func(ctx context.Context, c *cluster, s scale, j job) (metrics, error) {
		j.TTL = 3 * time.Second
		return run(ctx, c, s, j)
	}
	p := plan{
		systems: []system{lockd}, trials: []trial{small}, rounds: 1, timeout: time.Minute, dir: diskDir(t),
		scale: scale{IdleWindow: testWindow},
	}
	all, err := p.run(t.Context(), io.Discard)
	if err != nil || len(all[0].Errors) > 0 {
		t.Fatal(all, err)
	}
	rows := shardRows()
	for _, r := range rows[:len(rows)/len(shardSizes)] {
		if _, ok := all[0].Metrics[r.key]; !ok {
			t.Errorf("no result for %q", r.label)
		}
	}
}
