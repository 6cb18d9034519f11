package model_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/session"
)

// TestLockDelaysEndingTogether covers a request that waits for two locks whose lock-delays end at
// the same time. The request is granted as soon as the first lock-delay is processed, because the
// second one has also passed. The grant must take into account how the previous holds of both locks
// ended.
func TestLockDelaysEndingTogether(t *testing.T) {
	table := locktable.NewTable()
	index := uint64(0)
	apply := func(at time.Duration, cmd locktable.Command) locktable.Applied {
		t.Helper()
		index++
		data := locktable.Encode(cmd)
		locktable.SetStamp(data, at)
		applied, err := table.Apply(index, 1, data)
		if err != nil {
			t.Fatal(err)
		}
		return applied
	}
	open := func(id byte) session.Ref {
		reply := apply(0, &locktable.Open{ID: session.ID{id}, TTL: time.Second}).Reply
		return session.Ref{ID: session.ID{id}, Index: reply.Index}
	}
	acquire := func(ref session.Ref, wait, delay time.Duration, names ...string) locktable.Command {
		return &locktable.Acquire{
			Session: ref, Seq: 1,
			Names: names,
			Mode:  locktable.Exclusive,
			Wait:  wait,
			Delay: delay,
		}
	}
	first, second, third := open(1), open(2), open(3)
	apply(0, acquire(first, 0, time.Second, "a"))
	last := apply(0, acquire(second, 0, time.Second, "b")).Reply.Token
	apply(10*time.Second, &locktable.Expire{Term: 1, Lives: []session.Ref{first, second}})
	apply(10*time.Second, acquire(third, locktable.Forever, 0, "b", "a"))
	effects := apply(20*time.Second, &locktable.Tick{Term: 1}).Effects
	granted := effects[len(effects)-1].Reply
	if want := (locktable.HoldEnd{How: locktable.Expired, Token: last}); granted.Code != locktable.Granted ||
		granted.Previous != want {
		t.Errorf("got %v with previous hold %+v, want a grant with previous hold %+v",
			granted.Code, granted.Previous, want)
	}
}
