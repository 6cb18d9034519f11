package session_test

import (
	"slices"
	"testing"
	"time"

	"github.com/lockd/lockd/session"
)

// TestBurstIsSpreadOverIterations renews and then expires 100,000 sessions simultaneously. Each
// iteration must process only a few thousand of them, and the next iteration must follow
// immediately while work remains.
func TestBurstIsSpreadOverIterations(t *testing.T) {
	const sessions, limit = 100_000, 5000
	const ttl = 10 * time.Second
	params := make([]session.Params, sessions)
	for i := range params {
		params[i] = session.Params{Life: session.Ref{ID: session.ID{1}, Index: uint64(i + 1)}, TTL: ttl}
	}
	k := session.NewKeeper(1, 0)
	k.Start(0, 0, slices.Values(params))
	now := time.Duration(0)
	step := func() session.Output {
		k.Step(now)
		out := k.Output(now, 1, session.Work{})
		if len(out.Answers) > limit || len(out.Expire) > limit {
			t.Fatalf("one iteration returned %d responses and %d expirations, want at most %d of each",
				len(out.Answers), len(out.Expire), limit)
		}
		if out.Round > 0 {
			k.RoundDone(out.Round, 1)
		}
		if hasMore := len(out.Answers)+len(out.Expire) > 0 && out.Wake == now; !hasMore {
			now += session.MaxLoopInterval
		}
		return out
	}
	for _, s := range params {
		k.KeepAlive(now, session.KeepAlive{Life: s.Life, Number: 1})
	}
	responses := 0
	for range 2 * sessions / 4000 {
		responses += len(step().Answers)
	}
	if responses != sessions || now > time.Second {
		t.Errorf("got responses to %d of %d keepalives after %v, want all within 1s", responses, sessions, now)
	}
	expired := make(map[session.Ref]bool)
	for now < ttl+time.Second && len(expired) < sessions {
		for _, ref := range step().Expire {
			expired[ref] = true
			k.Ended(ref)
		}
	}
	if len(expired) != sessions {
		t.Errorf("%d of %d sessions expired after %v, want all", len(expired), sessions, now)
	}
}
