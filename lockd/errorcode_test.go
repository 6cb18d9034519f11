package lockd_test

import (
	"errors"
	"net/http"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/membership"
)

// checkErrorCode sends a GET request to n3 and checks the error code of the response.
func checkErrorCode(t *testing.T, c *testcluster.Cluster, path string, want lockd.ErrorCode) {
	t.Helper()
	resp, err := requestN3(t, c, http.MethodGet, path, "")
	if err != nil {
		t.Fatalf("GET %s: %v", path, err)
	}
	defer func() { _ = resp.Body.Close() }()
	if got := lockd.ErrorCode(resp.Header.Get(lockd.ErrorCodeHeader)); got != want {
		t.Errorf("GET %s: got code %q, want %q", path, got, want)
	}
}

func TestErrorCodeOfRemovedNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3, testcluster.BubbleHTTP)
		mustExecute(t, c.Server(0), lockd.CommandTransfer, "n1")
		mustExecute(t, c.Server(0), lockd.CommandDemote, "n3")
		mustExecute(t, c.Server(0), lockd.CommandRemove, "n3")

		// The node has not detected its removal yet, so the code comes from the leader.
		_, err := c.Server(2).Execute(t.Context(), lockd.ClusterCommand{Kind: lockd.CommandRemove, Node: "n2"})
		if got := lockd.ErrorCodeOf(err); got != lockd.CodeRemoved {
			t.Errorf("ErrorCodeOf(%v) = %q, want %q", err, got, lockd.CodeRemoved)
		}
		time.Sleep(4 * time.Second)
		checkErrorCode(t, c, "/cluster/health", lockd.CodeRemoved)
		checkErrorCode(t, c, "/ready", lockd.CodeRemoved)
	})
}

func TestErrorCodeWithoutQuorum(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3, testcluster.BubbleHTTP)
		c.Crash(0)
		c.Crash(1)
		time.Sleep(10 * time.Second)
		checkErrorCode(t, c, "/cluster/health", lockd.CodeNoLeader)
	})
}

func TestErrorCodeOfUnreachableSeed(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		n := sim.add(seededWith(0))
		n.Start()
		time.Sleep(3 * time.Second)
		_, err := sim.joinAt(n, 8)
		if got := lockd.ErrorCodeOf(err); got != lockd.CodeSeedUnreachable {
			t.Errorf("ErrorCodeOf(%v) = %q, want %q", err, got, lockd.CodeSeedUnreachable)
		}
	})
}

func TestErrorCodeOfTLSMismatch(t *testing.T) {
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		p := newPKI(t)
		sim.startThree(p.withMode(lockd.TLSRequire))
		member, joining := sim.Nodes[2], sim.add()
		sim.restartWith(member, p.withMode(noTLS))
		joining.Start()
		time.Sleep(4 * time.Second)
		if s := sim.status(joining); s.WaitsCode != lockd.CodeTLSMismatch {
			t.Errorf("joining node: got code %q for error %q, want %q", s.WaitsCode, s.Waits, lockd.CodeTLSMismatch)
		}
		_, err := member.Health(t.Context())
		if got := lockd.ErrorCodeOf(err); got != lockd.CodeTLSMismatch {
			t.Errorf("ErrorCodeOf(%v) = %q, want %q", err, got, lockd.CodeTLSMismatch)
		}
	})
}

func TestFollowerWrapsErrorsOfLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := testcluster.StartBubble(t, 3, testcluster.BubbleHTTP)
		mustExecute(t, c.Server(0), lockd.CommandTransfer, "n1")
		c.Crash(1)
		time.Sleep(5 * time.Second)
		sentinels := map[string]error{"n9": lockd.ErrNode, "n1": membership.ErrQuorum}
		for node, want := range sentinels {
			_, err := c.Server(2).Execute(t.Context(), lockd.ClusterCommand{Kind: lockd.CommandRemove, Node: node})
			for _, sentinel := range sentinels {
				if got := errors.Is(err, sentinel); got != errors.Is(want, sentinel) {
					t.Errorf("removing %s: errors.Is(%q, %q) = %t", node, err, sentinel, got)
				}
			}
		}
	})
}
