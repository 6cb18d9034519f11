//go:build unix

package main

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/testcluster"
)

// TestEndpointsOfNoUse: the message names the mistake, and not that no node has answered.
func TestEndpointsOfNoUse(t *testing.T) {
	runsManyCommands(t)
	t.Parallel()
	c := testcluster.Start(t, 1)
	at, waiting := c.Addresses(0), waitingNode(t)
	cert, _ := certify(t)
	for _, test := range []struct{ args, says, next string }{
		{"-e " + at.HTTP, "is an HTTP port", "use the client port"},
		{"-e " + at.Raft, "is not the client port of a node", "use the client port"},
		{"-e 127.0.0.1:1", "no node is listening on 127.0.0.1:1", "is lockd running?"},
		{"-e 127.0.0.1:1,127.0.0.1:2", "no node is listening on 127.0.0.1:1: connection refused\n       no node is listening on 127.0.0.1:2", "is lockd running?"},
		{"-e " + waiting.Client, "accepts connections but does not respond", "run lockd health --ready"},
		{"--cacert " + cert + " -e " + at.Client, "does not support TLS", "omit --tls"},
	} {
		args := append(strings.Fields(test.args), "--timeout", "300ms", "show", "a")
		if _, errs, code := runProcess(t, "", args...); code != exit.Unavailable || !strings.Contains(errs, test.says) || strings.Count(errs, test.next) != 1 {
			t.Errorf("%s: code %d, %s", test.args, code, errs)
		}
	}
	if _, errs, code := runProcess(t, "", "-e", "http://n1/", "ls"); code != exit.Usage || !strings.Contains(errs, "use host:port without http://, such as n1") {
		t.Errorf("a URL: code %d, %s", code, errs)
	}
	if _, errs, code := runProcess(t, "", "cluster", "members", "--http", at.Client); code != exit.Unavailable || !strings.Contains(errs, "is not the HTTP port") {
		t.Errorf("the client port for --http: code %d, %s", code, errs)
	}
}

// TestClusterWithoutALeader: who can be reached is told from who is down.
func TestClusterWithoutALeader(t *testing.T) {
	runsManyCommands(t)
	t.Parallel()
	c := testcluster.Start(t, 3)
	c.Crash(1)
	c.Crash(2)
	until(t, "the node that is left has noticed", func() bool {
		_, errs, code := runProcess(t, c.Addresses(0).Client, "--timeout", "300ms", "lock", "a", "--", "true")
		return code == exit.Unavailable && strings.Contains(errs, "the cluster has no leader: "+c.Name(1)+", "+c.Name(2)+" unreachable")
	})
}
