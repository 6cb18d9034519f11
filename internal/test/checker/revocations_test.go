package checker

import (
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
)

// newestWorld returns a world at the newest cluster version.
func newestWorld(t *testing.T, seed uint64, people int) *world {
	t.Helper()
	w := newWorld(t, seed, people, 3)
	w.apply(w.now, &locktable.Upgrade{Term: 1, Version: locktable.VersionMax})
	return w
}

func checkSample(t *testing.T, s *sample) *Verdict {
	t.Helper()
	v, err := Check(s.h, s.audits, Options{SearchLimit: 5 * time.Second})
	if err != nil {
		t.Fatal(err)
	}
	return v
}

func TestKeepAliveMustFollowRevocation(t *testing.T) {
	for _, order := range []string{"before", "after", "never"} {
		w := newestWorld(t, 1, 1)
		p := w.people[0]
		w.rise(p)
		token := w.apply(p.free, &locktable.Acquire{
			Request: locktable.Request{Session: p.life, Seq: 1}, Names: []string{"a"}, Mode: locktable.Exclusive,
		}).Token
		w.apply(w.now, &locktable.Break{Name: "a", Token: token, Now: true})
		revoked := &wire.Revoked{Life: p.life, Name: "a", Token: token, How: wire.Broken, Index: w.index}
		if p.free = w.now + 1; order == "before" {
			w.frame(p, false, p.free, revoked)
		}
		w.keepAlive(p)
		if order == "after" {
			w.frame(p, false, p.free+1, revoked)
		}
		v := checkSample(t, w.run(0))
		found := slices.ContainsFunc(v.Violations, func(x Violation) bool { return x.Check == "revocations" })
		if want := order != "before"; found != want {
			t.Errorf("revocation sent %s: violation found is %t, want %t: %v", order, found, want, v.Err())
		}
	}
}

func TestHistoriesWithMinimumHoldTimesPass(t *testing.T) {
	retained := 0
	for seed := range uint64(20) {
		w := newestWorld(t, seed, 6)
		w.minHold = 50 * time.Millisecond
		if err := checkSample(t, w.run(operations)).Err(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		for _, o := range w.ops {
			if o.Kind == Release && !o.Lease && w.table.CheckToken(o.Keys[0], o.Token).Validity == locktable.Valid {
				retained++
			}
		}
	}
	if retained == 0 {
		t.Error("no history ends with a retained hold")
	}
}
