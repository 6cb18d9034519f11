package rolling

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/tier"
)

// TestLoadDetectsFailures verifies that the load generator reports the failures that the other
// tests rely on it to find. It simulates two holders of one lock and a reused token, and kills the
// only node.
func TestLoadDetectsFailures(t *testing.T) {
	tier.System(t)
	t.Parallel()
	f := newFleet(t, 1, false)
	f.bootstrap()
	// Short timeouts keep the test fast.
	l := startLoadWithTimeouts(t, clientAddrs(f.machines), 2*time.Second, time.Second)
	l.awaitProgress()
	lock, err := l.clients[0].Lock(t.Context(), "planted")
	if err != nil {
		t.Fatal(err)
	}
	exit := l.enter(lock, "planted")
	l.enter(lock, "planted") // a second holder
	f.machines[0].Kill()
	for _, h := range l.longHolds {
		<-h.lost // detected by the client's own clock
	}
	<-lock.Context().Done()
	exit()
	l.enter(lock, "planted") // a reused token
	l.stop()
	for _, h := range l.longHolds {
		if err := h.lock.Err(); !errors.Is(err, client.ErrLockLost) {
			t.Errorf("%s: %v", h.name, err)
		}
	}
	report := strings.Join(l.failures, "\n")
	for _, want := range []string{
		"planted has two holders",
		"[planted] was lost",
		"of planted is not above",
		"the exclusive lock held/exclusive was lost",
		"the LockAll lock held/all/a was lost",
		"context deadline exceeded: no node responded",
	} {
		if !strings.Contains(report, want) {
			t.Errorf("reported failures do not contain %q:\n%s", want, report)
		}
	}
}
