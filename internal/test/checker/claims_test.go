package checker

import (
	"testing"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/session"
)

// A late copy of an Open may open its id again, but only after the first session has ended.
func TestLateCopyOfAnOpen(t *testing.T) {
	life, ok := session.Life{ID: session.ID{1}, Index: 10}, wire.Outcome{Code: wire.OK}
	w := &witness{log: []Entry{{Entry: lockd.Entry{Index: 20}}}, ended: map[session.Life]end{life: {entry: 0}}}
	for second, allowed := range map[uint64]bool{10: true, 15: false, 25: true} {
		open := &request{
			identity: identity{kind: wire.TypeOpen, id: life.ID}, message: &wire.Open{Session: life.ID},
			answers: []answer{{index: life.Index, outcome: ok}, {index: second, outcome: ok}},
		}
		r := &report{kept: map[string]int{}}
		outcomes(&traffic{commands: []*request{open}}, w, r)
		if (r.Count == 0) != allowed {
			t.Errorf("opened at entry 10, ended at 20, answered as of %d: %d violations", second, r.Count)
		}
	}
}
