package leader_test

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/replication/leader"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// TestBrokenHoldEnds when the grace and the TTL are over, counted anew by a leader that has just begun.
func TestBrokenHoldEnds(t *testing.T) {
	for name, c := range map[string]struct {
		grace, least time.Duration
		elected      time.Duration // when another leadership begins; 0: none does
	}{
		"short grace":  {time.Second, ttl, 0},
		"long grace":   {3 * ttl, 3 * ttl, 0},
		"another term": {time.Second, ttl + ttl/2, ttl / 2},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				w := newWorld(t)
				w.lead(1)
				for version := uint64(2); version <= locktable.VersionMax; version++ {
					if err := w.leader.Upgrade(t.Context(), 1, version); err != nil {
						t.Fatal(err)
					}
				}
				life := w.open(1, 0)
				res, err := propose(w.leader, locktable.Encode(&locktable.Acquire{
					Request: locktable.Request{Session: life, Seq: 1}, Names: []string{"a"}, Mode: locktable.Exclusive,
				}))
				if err != nil {
					t.Fatal(err)
				}
				token := res.Outcome.Reply.Token
				began := w.since()
				if _, err := propose(w.leader, locktable.Encode(&locktable.Break{Name: "a", Token: token, Grace: c.grace})); err != nil {
					t.Fatal(err)
				}
				number := uint64(0)
				for w.holds("a", token) && w.since() < began+10*ttl {
					if c.elected > 0 && w.since() >= began+c.elected {
						c.elected = 0
						w.depose(2)
						w.lead(3)
					}
					number++
					w.leader.KeepAlive([]session.KeepAlive{{Life: life, Number: number}})
					time.Sleep(100 * time.Millisecond)
				}
				if took := w.since() - began; took < c.least || took > c.least+time.Second {
					t.Errorf("the hold ended after %v, want about %v", took, c.least)
				}
			})
		})
	}
}

func (w *world) holds(name string, token uint64) bool {
	w.tableMu.RLock()
	defer w.tableMu.RUnlock()
	return w.table.CheckToken(name, token).Validity == locktable.Valid
}

// TestManyBrokenHoldsEndInTurn: a leader that finds thousands does not propose the end of all of them at once.
func TestManyBrokenHoldsEndInTurn(t *testing.T) {
	const holds, most = 2000, 64
	table, index := locktable.NewTable(), uint64(0)
	apply := func(cmd locktable.Command) locktable.Applied {
		t.Helper()
		index++
		applied, err := table.Apply(index, 1, locktable.Encode(cmd))
		if err != nil {
			t.Fatal(err)
		}
		return applied
	}
	apply(&locktable.Upgrade{Term: 1, Version: locktable.VersionMax})
	life := apply(&locktable.Open{ID: session.ID{1}, TTL: ttl}).Effects[0].Session
	for i := range uint64(holds) {
		name := fmt.Sprint(i)
		token := apply(&locktable.Acquire{
			Request: locktable.Request{Session: life, Seq: i + 1, Acked: i}, Names: []string{name}, Mode: locktable.Exclusive,
		}).Reply.Token
		apply(&locktable.Break{Name: name, Token: token})
	}
	core := leader.NewCore(1, 0)
	var way []*locktable.EndBroken
	ended := 0
	for now := time.Duration(0); now < 10*ttl && ended < holds; now += 50 * time.Millisecond {
		way = append(way, core.Decide(now, raft.Position{Term: 1, Index: raft.Index(index)}, table).Broken...)
		if len(way) > most {
			t.Fatalf("%d are on their way", len(way))
		}
		for _, end := range way[len(way)/2:] {
			if apply(end).Reply.Code == locktable.OK {
				ended++
			}
			core.EndBrokenOver(now, end.Token)
		}
		way = way[:len(way)/2]
	}
	if ended != holds {
		t.Errorf("%d of %d were ended", ended, holds)
	}
}
