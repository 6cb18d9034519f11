//go:build unix

package main

import (
	"encoding/json"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/doctor"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// findingsOf reads the findings of a doctor as JSON.
func findingsOf(t *testing.T, out string) *doctor.Report {
	t.Helper()
	f := &doctor.Report{}
	if err := json.Unmarshal([]byte(out), &f.Findings); err != nil {
		t.Fatalf("%v in %s", err, out)
	}
	return f
}

// TestDoctorOfACluster asks a node that runs, in a whole cluster and in one that has lost a node.
func TestDoctorOfACluster(t *testing.T) {
	runsManyCommands(t)
	t.Parallel()
	var dir string
	c := testcluster.Start(t, 3, func(i int, c *lockd.Config) {
		c.MinFree = 1
		if i == 0 {
			dir = c.DataDir
		}
	})
	until(t, "the leader has looked after the others", func() bool {
		_, _, code := runProcess(t, "", "cluster", "health", "--http", c.Addresses(0).HTTP)
		return code == 0
	})
	out, errs, _ := runProcess(t, "", "doctor", "--http", c.Addresses(0).HTTP, "-o", "json")
	f := findingsOf(t, out)
	if !strings.Contains(errs, "n1 is running locally") {
		t.Errorf("%s", errs)
	}
	for _, want := range []struct{ check, says string }{
		{"ports", "Raft port " + c.Addresses(1).Raft + " is reachable"},
		{"ports", "client port " + c.Addresses(2).Client + " is reachable"},
		{"quorum", "3 of 3 voters healthy, 2 needed: 1 more may fail"},
		{"versions", "on 3 nodes"},
		{"clock", "this node (±"},
	} {
		judged(t, "a whole cluster", f, want.check, doctor.OK, want.says)
	}
	checks := map[string]bool{}
	for _, one := range f.Findings {
		checks[one.Check] = true
	}
	for _, check := range []string{"disk", "space", "files", "processors"} {
		if !checks[check] {
			t.Errorf("no finding about %s in %s", check, out)
		}
	}
	c.Crash(2)
	until(t, "the loss of a node is told", func() bool {
		out, _, code := runProcess(t, "", "doctor", "--http", c.Addresses(0).HTTP)
		fits(t, strings.ReplaceAll(out, dir, "/var/lib/lockd"))
		return code == exit.Failure && strings.Contains(out, "unhealthy: n3") && strings.Contains(out, "→ check that the node")
	})
}

// TestDoctorBeforeTheFirstStart tries what a node would need.
func TestDoctorBeforeTheFirstStart(t *testing.T) {
	t.Parallel()
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = taken.Close() }()
	packets, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = packets.Close() }()
	dir := filepath.Join(t.TempDir(), "data")
	free := []string{"--data-dir", dir, "--min-free", "1B", "--listen-http", "127.0.0.1:0", "--listen-client", "127.0.0.1:0", "--listen-raft", "127.0.0.1:0"}
	run := func(want int, args ...string) *doctor.Report {
		t.Helper()
		out, errs, code := runProcess(t, "", append(append([]string{"doctor", "-o", "json"}, free...), args...)...)
		found := findingsOf(t, out)
		all := len(found.Findings)
		found.Findings = slices.DeleteFunc(found.Findings, func(f doctor.Finding) bool {
			return strings.Contains(f.Detail, "too slow for a leader") || strings.Contains(f.Detail, "is in memory:")
		})
		if len(found.Findings) < all { // the disk of this machine is busy, or is a tmpfs
			want = exit.Failure
		}
		if code != want {
			t.Fatalf("%v: code %d, %s%s", args, code, out, errs)
		}
		return found
	}
	well := run(0)
	judged(t, "all is free", well, "ports", doctor.OK, "client port 127.0.0.1:0 is free")
	judged(t, "all is free", well, "ports", doctor.OK, "HTTP port 127.0.0.1:0 is free")
	if well.Count(doctor.Problem) > 0 {
		t.Errorf("%+v", well.Findings)
	}
	judged(t, "taken", run(exit.Failure, "--listen-raft", taken.Addr().String()), "ports", doctor.Problem, "is in use: another process is listening")
	judged(t, "not ours", run(exit.Failure, "--listen-raft", "192.0.2.1:7401"), "ports", doctor.Problem, "does not belong to this host")
	listed := run(0, "--name", "n1", "--initial-cluster", "n1=127.0.0.1:1,n2="+taken.Addr().String()+",n3=127.0.0.1:2")
	judged(t, "a list", listed, "ports", doctor.OK, "Raft port "+taken.Addr().String()+" is reachable")
	judged(t, "a list", listed, "ports", doctor.OK, "127.0.0.1:2 is reachable, but no node is listening yet")
	seeds := run(exit.Failure, "--name", "n1", "--join", taken.Addr().String()+",n2.invalid", "--listen-gossip", packets.LocalAddr().String())
	judged(t, "a seed", seeds, "ports", doctor.OK, "gossip (TCP) port "+taken.Addr().String()+" is reachable")
	judged(t, "a seed that is unknown", seeds, "ports", doctor.Problem, "n2.invalid")
	judged(t, "UDP is taken", seeds, "ports", doctor.Problem, "gossip port "+packets.LocalAddr().String()+" is in use: held by a process that does not accept connections")

	for _, test := range []struct {
		code int
		says string
		args []string
	}{
		{exit.Usage, "not host:port", []string{"--listen-raft", "nowhere"}},
		{exit.Usage, "invalid number", []string{"--max-connections", "many"}},
		{exit.Unavailable, "address with --http", []string{"--http", "127.0.0.1:1"}},
	} {
		if _, errs, code := runProcess(t, "", append([]string{"doctor", "--data-dir", dir}, test.args...)...); code != test.code || !strings.Contains(errs, test.says) {
			t.Errorf("%v: code %d, %s", test.args, code, errs)
		}
	}
}

// judged checks that one finding has a verdict and says something, and that whatever is not well comes with what to do.
func judged(t *testing.T, what string, f *doctor.Report, check, verdict, says string) {
	t.Helper()
	found := false
	for _, one := range f.Findings {
		found = found || one.Check == check && one.Severity == verdict && strings.Contains(one.Detail, says)
		if one.Subject == "" || one.Detail == "" || (one.Severity != doctor.OK) != (one.Advice != "") {
			t.Errorf("%s: %+v", what, one)
		}
	}
	if !found {
		t.Errorf("%s: no %s of %s that says %q in %+v", what, verdict, check, says, f.Findings)
	}
}
