package budget

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/session"
)

// TestTopConsumers checks that consumers are reported by public session ref, by host and by name
// prefix. It also checks that the scan of a large state is spread over several requests, and that
// its result is cached.
func TestTopConsumers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		table, index := locktable.NewTable(), uint64(0)
		apply := func(cmd locktable.Command) locktable.Reply {
			index++
			applied, err := table.Apply(index, 1, locktable.Encode(cmd))
			if err != nil {
				t.Fatal(err)
			}
			return applied.Reply
		}
		metadata, err := (&wire.Metadata{Identity: "who", Host: "web1"}).Encode()
		if err != nil {
			t.Fatal(err)
		}
		id := session.ID{'p', 'r', 'i', 'v', 1}
		ref := session.Ref{ID: id, Index: apply(&locktable.Open{ID: id, TTL: time.Minute, Metadata: metadata}).Index}
		for seq := range uint64(10 * scanBatch) {
			apply(&locktable.Acquire{
				Session: ref,
				Seq:     seq + 1,
				Acked:   seq,
				Names:   []string{fmt.Sprint("jobs/", seq)},
				Mode:    locktable.Exclusive,
			})
		}
		views := 0
		view := func(f func(*locktable.Table)) {
			views++
			time.Sleep(scanTimeout / 4) // simulates waiting for entries to be applied
			f(table)
		}
		scanner := consumerScanner{sem: make(chan struct{}, 1)}
		if first := scanner.top(t.Context(), view); first != nil || views > 5 {
			t.Errorf("first call returned %+v after %d batches, want nil after at most 5", first, views)
		}
		for scanner.cachedResult == nil {
			scanner.top(t.Context(), view)
		}
		consumers := scanner.cachedResult
		if len(consumers) != 3 || !bytes.Equal(consumers[0].Metadata, metadata) ||
			!strings.HasPrefix(string(consumers[0].Session.ID[:]), "publ") ||
			consumers[1].Host != "web1" || consumers[2].Prefix != "jobs/" ||
			consumers[0].Used > uint64(table.Size()) ||
			consumers[0].Used < uint64(table.Size())*9/10 {
			t.Errorf("got consumers %+v, want one session, host and prefix that use most of the %d bytes", consumers,
				table.Size())
		}
		viewsBefore := views
		time.Sleep(time.Second)
		if scanner.top(t.Context(), view); views != viewsBefore {
			t.Error("the state was scanned again after 1s, want the cached result")
		}
		time.Sleep(time.Minute)
		if scanner.top(t.Context(), view); views == viewsBefore {
			t.Error("the state was not scanned again after 1m")
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		scanner.top(ctx, view)
	})
}
