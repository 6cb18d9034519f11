package historystore_test

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/locktypes"
	"github.com/lockd/lockd/internal/storage/historystore"
)

// failAmidFlood records failed runs of "job", each followed by about 2 MiB of other holds.
func (n *node) failAmidFlood(runs int) {
	for range runs {
		e := n.acquire("job")
		e.WorkEnd = &locktable.WorkEnd{Result: locktable.Result{Outcome: locktypes.Failed}}
		n.end(e, locktable.Released)
		n.flood(2000)
	}
	n.sleep(10 * time.Second)
}

func TestSelectiveQueryReadsLittle(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		const runs = 8 // half of them are in the busy tier
		start := time.Now()
		n.failAmidFlood(runs)
		for _, stage := range []string{"before a restart", "after a restart"} {
			for _, q := range []historystore.Query{{Name: "job"}, {Outcomes: []locktypes.Outcome{locktypes.Failed}}} {
				n.fs.set(func() { n.fs.bytesRead = 0 })
				if got := len(n.query(q).Holds); got != runs {
					t.Errorf("%s: %+v found %d holds, want %d", stage, q, got, runs)
				}
				if read, size := n.fs.bytesRead, n.fs.used(); read > size/10 {
					t.Errorf("%s: %+v read %d of %d bytes", stage, q, read, size)
				}
				n.wantCovered(q, start.Add(time.Second), true)
			}
			n.stop()
			n.open()
		}
	})
}

func TestQueryByNameReportsCorruptBlockAsGap(t *testing.T) {
	inBubble(t, func(t *testing.T, n *node) {
		n.failAmidFlood(5)
		q := historystore.Query{Name: "job"}
		last := n.query(q).Holds[4]
		for _, file := range n.fs.files("busy") {
			n.fs.rewrite(file, func(data []byte) []byte { return data[:1] })
		}
		n.wantCovered(q, last.Ended, false)
		if n.store.Stats().Errors == 0 {
			t.Error("the corrupt file was not counted")
		}
	})
}
