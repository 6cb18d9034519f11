//go:build unix

package main

import (
	"context"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// TestClusterHealth tells the same through every node, and fails when a node is not well.
func TestClusterHealth(t *testing.T) {
	runsManyCommands(t)
	t.Parallel()
	c := testcluster.Start(t, 3)
	for i := range 3 {
		var out, errs string
		until(t, "the leader has looked after the others", func() bool {
			var code int
			out, errs, code = runProcess(t, "", "cluster", "health", "--http", c.Addresses(i).HTTP)
			return code == 0
		})
		if strings.Count(out, "healthy, ") != 3 || !strings.Contains(errs, "3 of 3 voters healthy, 2 needed: 1 more may fail") {
			t.Errorf("node %d: %s%s", i, out, errs)
		}
		fits(t, out)
	}
	c.Crash(2)
	until(t, "the loss of a node is told", func() bool {
		_, errs, code := runProcess(t, "", "cluster", "health", "--http", c.Addresses(0).HTTP)
		return code == exit.Failure && strings.Contains(errs, "2 of 3 voters healthy, 2 needed: 0 more may fail") && strings.Contains(errs, "some nodes are unhealthy")
	})
}

// waitingNode runs a node whose cluster is not complete.
func waitingNode(t *testing.T) lockd.Addresses {
	t.Helper()
	server, err := lockd.New(lockd.Config{
		Name: "n1", Memory: true, ListenClient: "127.0.0.1:0", ListenRaft: "127.0.0.1:0", ListenHTTP: "127.0.0.1:0", ListenGossip: lockd.Off,
		InitialCluster: []lockd.Member{{Name: "n1", Raft: "127.0.0.1:1"}, {Name: "n2", Raft: "127.0.0.1:2"}, {Name: "n3", Raft: "127.0.0.1:3"}},
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, stop := context.WithCancel(context.Background())
	ended := make(chan error)
	go func() { ended <- server.Run(ctx) }()
	t.Cleanup(func() {
		stop()
		if err := <-ended; err != nil {
			t.Error(err)
		}
	})
	until(t, "the node looks for the others", func() bool {
		s, err := server.Status(ctx)
		return err == nil && s.Waits != ""
	})
	return server.Addresses()
}

// TestHealth speaks of one node: it lives while it waits for others, and is ready when it serves. It finds the port by the settings.
func TestHealth(t *testing.T) {
	runsManyCommands(t)
	t.Parallel()
	at := testcluster.Start(t, 1).Addresses(0).HTTP
	file := writeFile(t, "lockd.yaml", "listen_http: "+at+"\n")
	waiting := waitingNode(t)
	for _, test := range []struct {
		args string
		code int
		says string
	}{
		{"health --http " + at, 0, "ok\n"},
		{"health --ready --http " + at, 0, "ready\n"},
		{"health --ready --config " + file, 0, "ready\n"},
		{"health --listen-http " + at, 0, "ok\n"},
		{"health --http " + waiting.HTTP, 0, "ok\n"},
		{"health --ready --http " + waiting.HTTP, 1, "waiting for n2, n3"},
		{"health --listen-http off", 1, "has no HTTP port: listen_http is off"},
		{"health --http 127.0.0.1:1", 1, "no node is listening"},
	} {
		out, errs, code := runProcess(t, "", strings.Fields(test.args)...)
		if code != test.code || !strings.Contains(out+errs, test.says) {
			t.Errorf("%s: code %d, %s%s", test.args, code, out, errs)
		}
	}
}
