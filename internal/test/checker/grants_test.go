package checker

import (
	"testing"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/session"
)

// A delayed duplicate of an Open may reopen its session ID, but only after the first session has
// ended.
func TestDelayedDuplicateOpen(t *testing.T) {
	tier.Full(t)
	ref, ok := session.Ref{ID: session.ID{1}, Index: 10}, wire.Outcome{Code: wire.OK}
	rp := &replayer{
		log:         []Entry{{Index: 20}},
		sessionEnds: map[session.Ref]sessionEnd{ref: {offset: 0}},
	}
	for secondIndex, allowed := range map[uint64]bool{10: true, 15: false, 25: true} {
		open := &request{
			kind: wire.TypeOpen, id: ref.ID, message: &wire.Open{Session: ref.ID},
			responses: []response{{index: ref.Index, outcome: ok}, {index: secondIndex, outcome: ok}},
		}
		r := &report{countByCheck: map[string]int{}}
		checkSingleOutcome(&traffic{commands: []*request{open}}, rp, r)
		if (r.ViolationCount == 0) != allowed {
			t.Errorf("session open from entry 10 to 20, reopened at %d: got %d violations, want allowed = %t",
				secondIndex, r.ViolationCount, allowed)
		}
	}
}

// A new leader raises the token counter by millions, which must not count as grants.
func TestSkippedTokensAreNotGrants(t *testing.T) {
	tier.Full(t)
	g := newGenerator(t, 1, 1, 3)
	c := g.clients[0]
	g.startClient(c)
	g.apply(c.idleAt, &locktable.RaiseTokens{Seed: g.table.Counter() + 1000})
	token := g.apply(g.now, &locktable.Acquire{
		Session: c.ref, Seq: 1, Names: []string{"a"}, Mode: locktable.Exclusive,
	}).Token
	rp := replay(g.run(0).appliedLogs[0].Entries, &traffic{}, &report{countByCheck: map[string]int{}})
	if len(rp.grants) != 1 || rp.grants[token] == nil {
		t.Errorf("got %d grants, want only that of token %d", len(rp.grants), token)
	}
}
