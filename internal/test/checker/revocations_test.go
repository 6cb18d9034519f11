package checker

import (
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
)

func checkRun(t *testing.T, run *recordedRun) *Result {
	t.Helper()
	result, err := Check(run.history, run.appliedLogs, Options{SearchTimeout: 5 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	return result
}

func TestKeepAliveMustFollowRevocation(t *testing.T) {
	tier.Full(t)
	for _, order := range []string{"before", "after", "never"} {
		g := newGenerator(t, 1, 1, 3)
		c := g.clients[0]
		g.startClient(c)
		token := g.apply(c.idleAt, &locktable.Acquire{
			Session: c.ref, Seq: 1, Names: []string{"a"}, Mode: locktable.Exclusive,
		}).Token
		g.apply(g.now, &locktable.Break{Name: "a", Token: token, Now: true})
		revoked := &wire.Revoked{Session: c.ref, Name: "a", Token: token, EndReason: locktypes.Broken, Index: g.index}
		if c.idleAt = g.now + 1; order == "before" {
			g.addFrame(c, false, c.idleAt, revoked)
		}
		g.keepAlive(c)
		if order == "after" {
			g.addFrame(c, false, c.idleAt+1, revoked)
		}
		result := checkRun(t, g.run(0))
		found := slices.ContainsFunc(result.Violations, func(x Violation) bool { return x.Check == "revocations" })
		if want := order != "before"; found != want {
			t.Errorf("revocation sent %s: got violation = %t, want %t: %v", order, found, want, result.Err())
		}
	}
}

func TestHistoriesWithMinimumHoldTimesPass(t *testing.T) {
	tier.Full(t)
	retained := 0
	for seed := range uint64(20) {
		g := newGenerator(t, seed, 6, 3)
		g.minHold = 50 * time.Millisecond
		if err := checkRun(t, g.run(numOperations)).Err(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for _, o := range g.ops {
			if o.Kind != Release || o.Lease {
				continue
			}
			v, _ := g.table.Lock(o.Keys[0], 100)
			if slices.ContainsFunc(v.Holders, func(h locktable.Holder) bool { return h.Token == o.Token }) {
				retained++
			}
		}
	}
	if retained == 0 {
		t.Error("no history ends with a retained hold")
	}
}
