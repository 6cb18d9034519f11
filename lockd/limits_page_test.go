package lockd

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/frontend/httpapi"
	"github.com/lockd/lockd/internal/frontend/server"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/test/docgen"
	"github.com/lockd/lockd/lockd/locktable"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/session"
)

// TestLimitsAreDocumented compares docs/limits.md with the code.
func TestLimitsAreDocumented(t *testing.T) {
	table := func(head string, rows [][]any) string {
		var b strings.Builder
		b.WriteString(head)
		for _, r := range rows {
			for _, cell := range r {
				fmt.Fprintf(&b, "| %s ", shown(cell))
			}
			b.WriteString("|\n")
		}
		return b.String()
	}
	l := server.DefaultLimits()
	docgen.Check(t, "../docs/limits.md", "node", table("| of a node | default | setting | beyond it |\n|---|---|---|---|\n", [][]any{
		{"memory of locks, sessions and waits", "40 % of what the process may take", "`--max-state`", wire.StateFull},
		{"free disk", shown(size(DefaultMinFree)) + ", or less on a [small volume](#small-volumes)", "`--min-free`", wire.DiskFull},
		{"connections of clients", l.Connections, "`--max-connections`; at most what the limit of open files leaves", wire.Overloaded},
		{"unanswered requests of one connection", l.InFlight, "`--max-in-flight`", wire.Overloaded},
		{"bytes that wait for one client to read", size(l.QueueBytes), "`--max-queue`", wire.TooSlow},
		{"bytes of commands without an answer, of all connections", size(l.PendingBytes), "", wire.Overloaded},
		{"bytes of unread answers and unfinished frames, of all clients", size(l.BufferBytes), "", wire.TooSlow},
		{"sessions and leases named on one connection", l.Lives, "", wire.Overloaded},
		{"connections that watch locks, one watch each", l.Watchers, "", wire.Overloaded},
		{"requests that wait for a lock over HTTP; half of them for one caller", httpapi.WaitsMost, "", "status 503"},
		{"watches over HTTP; half of them for one caller", httpapi.WatchesMost, "", "status 503"},
	}))
	docgen.Check(t, "../docs/limits.md", "request", table("| of a request | limit | beyond it |\n|---|---|---|\n", [][]any{
		{"name, in bytes", locktable.NameMax, wire.Malformed},
		{"names of one request", locktable.NamesMax, wire.Malformed},
		{"value", size(locktable.ValueMax), wire.Malformed},
		{"metadata", size(session.MetadataMax), wire.Malformed},
		{"slots of a lock", locktable.SlotsMax, wire.Code(locktable.Invalid)},
		{"TTL of a session", fmt.Sprintf("%s to %s", shown(session.TTLMin), shown(session.TTLMax)), wire.Code(locktable.Invalid)},
		{"TTL of a lease", fmt.Sprintf("%s to %s", shown(locktable.LeaseMin), shown(locktable.LeaseMax)), wire.Code(locktable.Invalid)},
		{"lock-delay", locktable.DelayMax, wire.Code(locktable.Invalid)},
		{"wait, if it has a limit", locktable.WaitMax, wire.Code(locktable.Invalid)},
		{"tokens checked at once", wire.TokensMax, wire.Malformed},
	}))
	docgen.Check(t, "../docs/limits.md", "state", table("| of the state | limit | beyond it |\n|---|---|---|\n", [][]any{
		{"holds of one session, leases that it acquired counted", locktable.HoldsMax, wire.Code(locktable.TooManyHolds)},
		{"waits of one session", locktable.WaitsMax, wire.Code(locktable.TooManyWaits)},
		{"waiters of one lock", locktable.WaitersMax, wire.Code(locktable.TooManyWaiters)},
		{"holds and waits of one session on one name", locktable.RecordsPerNameMax, wire.Code(locktable.TooManyHere)},
		{"voters of a cluster", raft.MaxVoters, "the change is refused"},
		{"members of a cluster", raft.MaxPeers, "nobody is let in"},
	}))
}

// size is a number of bytes.
type size uint64

// shown returns a cell as people read it.
func shown(cell any) string {
	switch v := cell.(type) {
	case size:
		if v >= 1<<20 {
			return fmt.Sprintf("%d MiB", v>>20)
		}
		return fmt.Sprintf("%d KiB", v>>10)
	case time.Duration:
		if v >= 24*time.Hour {
			return fmt.Sprintf("%d days", v/(24*time.Hour))
		}
		return strings.TrimSuffix(v.String(), "m0s") + map[bool]string{true: "m"}[v >= time.Minute]
	case int:
		text := fmt.Sprint(v)
		for i := len(text) - 3; i > 0; i -= 3 {
			text = text[:i] + "," + text[i:]
		}
		return text
	case wire.Code:
		return "*" + v.String() + "*"
	}
	return fmt.Sprint(cell)
}

// TestClientsFollowTheFileLimit: a node that may open few files takes few clients, so that its log and its state can open theirs.
func TestClientsFollowTheFileLimit(t *testing.T) {
	c := Config{Limits: Limits{Connections: 5000}, Logger: slog.New(slog.DiscardHandler)}
	for _, test := range []struct {
		files uint64
		least int
		most  int
	}{{0, 5000, 5000}, {1 << 40, 5000, 5000}, {4096, 3000, 3500}, {1024, 400, 500}, {300, 90, 140}, {10, 1, 1}} {
		if got := c.limits(test.files).Connections; got < test.least || got > test.most {
			t.Errorf("%d files: %d clients, want %d to %d", test.files, got, test.least, test.most)
		}
	}
}
