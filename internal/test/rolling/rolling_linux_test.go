package rolling

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/tier"
)

// soakRounds returns the number of rounds set by LOCKD_ROLLING. It returns 0 outside the soak
// suites, where tests run a shorter variant or are skipped.
func soakRounds(t testing.TB) int {
	t.Helper()
	return seeds.EnvInt(t, "LOCKD_ROLLING", 0)
}

// TestRestartUnderLoad restarts one node at a time under load, as an upgrade does, first with
// SIGTERM and then with SIGKILL. No request may fail and no lock may be lost.
func TestRestartUnderLoad(t *testing.T) {
	tier.System(t)
	t.Parallel()
	n, nodes := soakRounds(t), 5
	if n == 0 {
		n, nodes = 1, 3
	}
	f := newFleet(t, nodes, true)
	f.bootstrap()
	l := startLoad(t, clientAddrs(f.machines))
	l.awaitProgress()
	for range n {
		for _, stop := range []func(*machine){f.terminate, (*machine).Kill} {
			for _, m := range f.machines {
				stop(m)
				l.awaitProgress() // served by the remaining nodes
				f.start(m)
				f.awaitHealthy(m)
				l.awaitProgress()
			}
		}
	}
	requests := l.finish()
	t.Logf("%d restarts of %d nodes, %d requests", 2*n*nodes, nodes, requests)
}

// TestReplaceAllNodes replaces every original machine with a new one at a different address. Each
// new node joins via one running member. Once it is a voter, the old node leaves, either on SIGTERM
// or by "lockd cluster remove". Clients that were configured with only the original addresses must
// keep working.
func TestReplaceAllNodes(t *testing.T) {
	tier.System(t)
	n, nodes := soakRounds(t), 5
	if n == 0 {
		t.Skip("each new node is a learner for ten seconds; run make soak SUITE=rolling")
	}
	f := newFleet(t, nodes, true)
	for _, m := range f.machines {
		m.flags = append(m.flags, "--leave-on-terminate")
	}
	f.bootstrap()
	original := f.machines[:nodes:nodes]
	l := startLoad(t, clientAddrs(original))
	l.awaitProgress()
	members, replaced := original, 0
	for range n {
		for i := range nodes {
			old, seed := members[i], members[(i+1)%nodes]
			next := f.add(fmt.Sprintf("n%d", len(f.machines)+1), "--join", seed.address("7402"), "--leave-on-terminate")
			f.start(next)
			f.awaitReady(next)
			f.awaitVoters(append(slices.Clone(members), next)...)
			f.awaitHealthy(next)
			l.awaitProgress()
			if i%2 == 0 {
				f.terminate(old)
			} else {
				f.must(f.run("cluster", "remove", old.name, "--http", old.httpAddr()))
				l.awaitProgress() // while the removed node is still running
				f.terminate(old)
			}
			members = slices.Clone(members)
			members[i] = next
			f.awaitVoters(members...)
			f.awaitHealthy(next)
			l.awaitProgress()
			replaced++
		}
	}
	checkNewClients(t, original[0], members[0])
	requests := l.finish()
	t.Logf("%d machines replaced, %d requests", replaced, requests)
}

// checkNewClients creates two clients with one endpoint each. The client of the current member must
// work. The client of the removed node must fail with an error that names the address.
func checkNewClients(t *testing.T, removed, member *machine) {
	t.Helper()
	for _, m := range []*machine{removed, member} {
		c, err := client.New(client.Config{Endpoints: []string{m.clientAddr()}})
		if err != nil {
			t.Fatal(err)
		}
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
		lock, err := c.Lock(ctx, "late")
		cancel()
		switch {
		case m == member && err != nil:
			t.Errorf("Lock via %s: %v", m.name, err)
		case m == member:
			if err := lock.Unlock(t.Context()); err != nil {
				t.Error(err)
			}
		case !errors.Is(err, client.ErrUnavailable) || !strings.Contains(err.Error(), m.clientAddr()):
			t.Errorf("Lock via the removed node %s: got %v, want ErrUnavailable naming %s", m.name, err, m.clientAddr())
		}
		ctx, cancel = context.WithTimeout(t.Context(), time.Second)
		if err := c.Close(ctx); m == member && err != nil {
			t.Error(err)
		}
		cancel()
	}
}
