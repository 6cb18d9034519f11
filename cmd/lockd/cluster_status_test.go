//go:build unix

package main

import (
	"context"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/doctor"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// clusterStatus runs the command, and reads what it tells as JSON.
func clusterStatus(t *testing.T, http string) (s clusterView, code int) {
	t.Helper()
	out, errs, code := runProcess(t, "", "cluster", "status", "--http", http, "-o", "json")
	if err := json.Unmarshal([]byte(out), &s); err != nil {
		t.Fatalf("%v in %s%s", err, out, errs)
	}
	return s, code
}

// TestClusterStatus tells of a cluster that is whole, of one that has lost a node, and of one that has lost its majority.
func TestClusterStatus(t *testing.T) {
	runsManyCommands(t)
	t.Parallel()
	c := testcluster.Start(t, 3)
	http := c.Addresses(0).HTTP
	until(t, "the leader has looked after the others", func() bool {
		s, code := clusterStatus(t, http)
		return code == 0 && s.Margin != nil && *s.Margin == 1
	})
	s, _ := clusterStatus(t, http)
	if len(s.Nodes) != 3 || s.Leader == "" || s.Term == 0 || len(s.Cluster) != 32 || s.Via != "n1" || len(s.Findings) != 0 {
		t.Errorf("whole: %+v", s)
	}
	for _, n := range s.Nodes {
		if !strings.HasPrefix(n.State, "well, ") || n.Role == "learner" || (n.Role == "leader") != (n.Name == s.Leader) {
			t.Errorf("whole: %+v", n)
		}
	}
	c.Crash(2)
	until(t, "the loss of a node is told", func() bool {
		out, _, code := runProcess(t, "", "cluster", "status", "--http", http)
		fits(t, out)
		return code == exit.Failure && strings.Contains(out, "2 of 3 voters healthy, 2 needed: 0 more may fail\n") &&
			strings.Contains(strings.Join(strings.Fields(out), " "), "problem: cluster: 2 of 3 voters healthy, 2 needed: 0 more may fail; unhealthy: n3 → check the logs")
	})
	c.Crash(1)
	until(t, "the loss of the majority is told", func() bool {
		out, _, code := runProcess(t, "", "cluster", "status", "--http", http)
		fits(t, out)
		return code == exit.Unavailable && strings.Contains(out, "quorum   unknown\n") && strings.Contains(out, "no leader is known") && strings.Contains(out, "n3 ")
	})
}

// gossiping gives a node a gossip port, and the seeds.
func gossiping(t *testing.T, c *lockd.Config, seeds ...string) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = l.Close() }()
	c.ListenGossip, c.Join = l.Addr().String(), append(seeds, l.Addr().String())
}

// TestClusterJoin: a node that waits tells so, is told where a cluster is, and is in it.
func TestClusterJoin(t *testing.T) {
	t.Parallel()
	waiting := func(name string, cfg *lockd.Config) string {
		gossiping(t, cfg)
		cfg.Name, cfg.Memory, cfg.Logger = name, true, slog.New(slog.DiscardHandler)
		cfg.ListenClient, cfg.ListenRaft, cfg.ListenHTTP = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
		s, err := lockd.New(*cfg)
		if err != nil {
			t.Fatal(err)
		}
		ended := make(chan error, 1)
		go func() { ended <- s.Run(context.WithoutCancel(t.Context())) }()
		t.Cleanup(func() {
			_ = s.Close() // Run tells
			if err := <-ended; err != nil && !errors.Is(err, lockd.ErrClosed) {
				t.Error(err)
			}
		})
		until(t, name+" listens", func() bool { return s.Addresses().HTTP != "" })
		return s.Addresses().HTTP
	}
	var one, two lockd.Config
	first, second := waiting("n1", &one), waiting("n2", &two)
	if s, code := clusterStatus(t, second); code != exit.Unavailable || s.Cluster != "" || len(s.Findings) == 0 || !strings.Contains(s.Findings[0].Advice, "lockd cluster join") {
		t.Errorf("waiting: code %d, %+v", code, s)
	}
	if _, errs, code := runProcess(t, "", "cluster", "join", "--http", second, "127.0.0.1:1"); code != exit.Failure || !strings.Contains(errs, "127.0.0.1:1") || !strings.Contains(errs, "gossip address") {
		t.Errorf("nobody there: code %d, %s", code, errs)
	}
	if _, errs, code := runProcess(t, "", "cluster", "join", "--http", second); code != exit.Usage {
		t.Errorf("no address: code %d, %s", code, errs)
	}
	if _, errs, code := runProcess(t, "", "cluster", "init", "--http", first); code != 0 {
		t.Fatalf("init: code %d, %s", code, errs)
	}
	for _, says := range []string{"n2 is let into the cluster ", " already"} {
		if _, errs, code := runProcess(t, "", "cluster", "join", "--http", second, one.ListenGossip); code != 0 || !strings.Contains(errs, says) {
			t.Errorf("join: code %d, %s; want %q", code, errs, says)
		}
	}
	s, code := clusterStatus(t, second)
	judged(t, "in the clear", &doctor.Report{Findings: s.Findings}, "keys", doctor.Warning, "not encrypted")
	if code != 0 || len(s.Nodes) != 2 || s.Leader != "n1" {
		t.Errorf("code %d, %+v", code, s)
	}
}

func TestClusterStatusReportsDuplicateNames(t *testing.T) {
	t.Parallel()
	status := lockd.NodeStatus{Cluster: "1", Leader: "n2", LeaderID: "b", Nodes: []lockd.NodeState{
		{Name: "n2", ID: "a", Raft: "h1:7401", Voter: true}, {Name: "n2", ID: "b", Raft: "h2:7401", Voter: true},
	}}
	shown := newClusterView(status, nil, &lockd.ClusterHealth{}, nil)
	if shown.Nodes[0].Role != "voter" || shown.Nodes[1].Role != "leader" {
		t.Errorf("nodes = %+v, want only b as the leader", shown.Nodes)
	}
	namesBoth := func(f doctor.Finding) bool { return strings.Contains(f.Detail, "a at h1:7401 and b at h2:7401") }
	if !slices.ContainsFunc(shown.Findings, namesBoth) {
		t.Errorf("findings = %+v, want one that names both members", shown.Findings)
	}
}
