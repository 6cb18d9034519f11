package budget

import (
	"bytes"
	"context"
	"fmt"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/session"
)

// TestTakers: who takes most is found by session, as it is shown to others, by host and by names; a large state is read by several who ask,
// and not again at once.
func TestTakers(t *testing.T) {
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
		life := session.Life{ID: id, Index: apply(&locktable.Open{ID: id, TTL: time.Minute, Metadata: metadata}).Index}
		for seq := range uint64(10 * usageStep) {
			apply(&locktable.Acquire{
				Request: locktable.Request{Session: life, Seq: seq + 1, Acked: seq}, Names: []string{fmt.Sprint("jobs/", seq)}, Mode: locktable.Exclusive,
			})
		}
		views := 0
		view := func(f func(*locktable.Table)) {
			views++
			time.Sleep(usageTime / 4) // entries are applied meanwhile
			f(table)
		}
		k := takers{turn: make(chan struct{}, 1)}
		if first := k.most(t.Context(), view); first != nil || views > 5 {
			t.Errorf("%+v after %d steps", first, views)
		}
		for k.known == nil {
			k.most(t.Context(), view)
		}
		users := k.known
		if len(users) != 3 || !bytes.Equal(users[0].Metadata, metadata) || !strings.HasPrefix(string(users[0].Life.ID[:]), "publ") ||
			users[1].Host != "web1" || users[2].Prefix != "jobs/" ||
			users[0].Used > uint64(table.Size()) || users[0].Used < uint64(table.Size())*9/10 {
			t.Errorf("%+v of %d bytes", users, table.Size())
		}
		read := views
		time.Sleep(time.Second)
		if k.most(t.Context(), view); views != read {
			t.Error("it is read again at once")
		}
		time.Sleep(time.Minute)
		if k.most(t.Context(), view); views == read {
			t.Error("it is never read again")
		}
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		k.most(ctx, view)
	})
}
