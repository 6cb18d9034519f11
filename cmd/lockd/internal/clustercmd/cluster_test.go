//go:build unix

package clustercmd

import (
	"context"
	"errors"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/doctor"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// TestClusterJoin checks that a node without a cluster suggests "cluster join", and that the
// command adds the node and is idempotent.
func TestClusterJoin(t *testing.T) {
	tier.System(t)
	t.Parallel()
	startNode := func(name string, cfg *lockd.Config) string {
		cfg.ListenGossip = testcluster.ReserveLoopback(t) + ":7402"
		cfg.Join = []string{cfg.ListenGossip}
		cfg.Name, cfg.Memory, cfg.Logger = name, true, slog.New(slog.DiscardHandler)
		cfg.ListenClient, cfg.ListenRaft, cfg.ListenHTTP = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
		s, err := lockd.New(*cfg)
		if err != nil {
			t.Fatal(err)
		}
		runErr := make(chan error, 1)
		go func() { runErr <- s.Run(context.WithoutCancel(t.Context())) }()
		t.Cleanup(func() {
			_ = s.Close() // Run returns the error
			if err := <-runErr; err != nil && !errors.Is(err, lockd.ErrClosed) {
				t.Error(err)
			}
		})
		clitest.WaitFor(t, name+" to gossip", func() bool { // the HTTP port opens earlier
			members, _ := s.GossipMembers()
			return len(members) > 0
		})
		return s.Addresses().HTTP
	}
	var firstConfig, secondConfig lockd.Config
	firstHTTP, secondHTTP := startNode("n1", &firstConfig), startNode("n2", &secondConfig)
	s, code := runClusterStatusJSON(t, secondHTTP)
	if code != exit.Unavailable || s.Cluster != "" || len(s.Findings) == 0 ||
		!strings.Contains(s.Findings[0].Advice, "lockd cluster join") {
		t.Errorf("before the join: got exit code %d and status %+v, want 69 and advice to join", code, s)
	}
	_, stderr, code := clitest.Run(t, "", "cluster", "join", "--http", secondHTTP, "127.0.0.1:1")
	if code != exit.Failure || !strings.Contains(stderr, "127.0.0.1:1") || !strings.Contains(stderr, "gossip address") {
		t.Errorf("unreachable seed: got exit code %d (want %d), stderr: %s", code, exit.Failure, stderr)
	}
	if _, stderr, code := clitest.Run(t, "", "cluster", "join", "--http", secondHTTP); code != exit.Usage {
		t.Errorf("missing address: got exit code %d (want %d), stderr: %s", code, exit.Usage, stderr)
	}
	if _, stderr, code := clitest.Run(t, "", "cluster", "init", "--http", firstHTTP); code != 0 {
		t.Fatalf("init: got exit code %d (want 0), stderr: %s", code, stderr)
	}
	for _, wantText := range []string{"now a member of cluster ", "already a member of cluster "} {
		_, stderr, code := clitest.Run(t, "", "cluster", "join", "--http", secondHTTP, firstConfig.ListenGossip)
		if code != 0 || !strings.Contains(stderr, wantText) {
			t.Errorf("join: got exit code %d, stderr: %s; want 0 and %q", code, stderr, wantText)
		}
	}
	s, code = runClusterStatusJSON(t, secondHTTP)
	checkFinding(t, "unencrypted gossip", &doctor.Report{Findings: s.Findings}, "keys", doctor.Warning, "not encrypted")
	if code != 0 || len(s.Nodes) != 2 || s.Leader != "n1" {
		t.Errorf("after the join: got exit code %d and status %+v, want 0 and two nodes with leader n1", code, s)
	}
}

func TestClusterInitWaitsForStartingNode(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	host := testcluster.ReserveLoopback(t)
	command := clitest.NewProcess(t, "", "cluster", "init", "--http", host+":7403").Start()
	command.WaitForLog("waiting up to")
	node := testcluster.Launch(t, lockd.Config{
		Name: "n1", Memory: true, Join: []string{host + ":7402"}, ListenGossip: host + ":7402",
		ListenClient: host + ":7400", ListenRaft: host + ":7401", ListenHTTP: host + ":7403",
	})
	defer node.Crash()
	if code := command.ExitCode(); code != 0 {
		t.Fatalf("got exit code %d, stderr: %s; want 0", code, command.ErrBuf.String())
	}
	node.WaitReady()
}

// sealedRecord is the bootstrap record of a cluster that exists.
type sealedRecord struct{ lockd.BootstrapRecord }

func (sealedRecord) Seal(context.Context) error { return nil }

func TestClusterInitOfExistingClusterSucceedsOnlyWithRecord(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for record, want := range map[lockd.BootstrapRecord]int{nil: exit.Failure, sealedRecord{}: 0} {
		addresses := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.BootstrapRecord = record }).Addresses(0)
		for _, target := range []string{"--http=" + addresses.HTTP, "--endpoints=" + addresses.Client} {
			_, stderr, code := clitest.Run(t, "", "cluster", "init", target)
			if code != want || !strings.Contains(stderr, "already") {
				t.Errorf("%s, record %v: got exit code %d (want %d), stderr: %s", target, record, code, want, stderr)
			}
		}
	}
}

// TestClusterJoinHintDependsOnErrorCode checks that the error code, not the error message, selects
// the hint.
func TestClusterJoinHintDependsOnErrorCode(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, test := range []struct {
		errorCode lockd.ErrorCode
		message   string
		wantHint  bool
	}{
		{lockd.CodeSeedUnreachable, "reworded", true},
		{lockd.CodeNoLeader, "no node responded at that address", false},
		{"", "no node responded at that address", false},
	} {
		node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if r.Method != http.MethodPost {
				_, _ = w.Write([]byte(`{"node": "n1"}`))
				return
			}
			if test.errorCode != "" {
				w.Header().Set(lockd.ErrorCodeHeader, string(test.errorCode))
			}
			http.Error(w, test.message, http.StatusConflict)
		}))
		t.Cleanup(node.Close)
		_, stderr, _ := runInProcess(t, "cluster", "join", "n2:7402", "--http", node.Listener.Addr().String())
		if !strings.Contains(stderr, test.message) || strings.Contains(stderr, "--listen-gossip") != test.wantHint {
			t.Errorf("%+v: unexpected stderr: %s", test, stderr)
		}
	}
}
