//go:build unix

package clustercmd

import (
	"encoding/json"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/doctor"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// parseFindings decodes the JSON output of "lockd doctor".
func parseFindings(t *testing.T, stdout string) *doctor.Report {
	t.Helper()
	report := &doctor.Report{}
	if err := json.Unmarshal([]byte(stdout), &report.Findings); err != nil {
		t.Fatalf("decode findings: %v\n%s", err, stdout)
	}
	return report
}

// TestDoctorRunningCluster checks the findings for a healthy cluster and after a node has crashed.
func TestDoctorRunningCluster(t *testing.T) {
	tier.System(t)
	clitest.SkipIfShort(t)
	t.Parallel()
	var dir string
	c := clitest.StartCluster(t, 3, func(i int, c *lockd.Config) {
		c.MinFree = 1
		if i == 0 {
			dir = c.DataDir
		}
	})
	clitest.WaitFor(t, "all nodes to be healthy", func() bool {
		_, _, code := runInProcess(t, "cluster", "health", "--http", c.Addresses(0).HTTP)
		return code == 0
	})
	stdout, stderr, _ := clitest.Run(t, "", "doctor", "--http", c.Addresses(0).HTTP, "-o", "json")
	report := parseFindings(t, stdout)
	if !strings.Contains(stderr, "n1 is running locally") {
		t.Errorf("stderr does not report a local node: %s", stderr)
	}
	for _, want := range []struct{ check, detail string }{
		{"ports", "Raft port " + c.Addresses(1).Raft + " is reachable"},
		{"ports", "client port " + c.Addresses(2).Client + " is reachable"},
		{"quorum", "3 of 3 voters healthy, 2 needed: 1 more may fail"},
		{"versions", "on 3 nodes"},
		{"clock", "this node (±"},
	} {
		checkFinding(t, "healthy cluster", report, want.check, doctor.OK, want.detail)
	}
	checks := map[string]bool{}
	for _, finding := range report.Findings {
		checks[finding.Check] = true
	}
	for _, check := range []string{"disk", "space", "files", "processors"} {
		if !checks[check] {
			t.Errorf("no finding for check %q in %s", check, stdout)
		}
	}
	c.Crash(2)
	clitest.WaitFor(t, "the crashed node to be reported", func() bool {
		stdout, _, code := clitest.Run(t, "", "doctor", "--http", c.Addresses(0).HTTP)
		clitest.CheckWidth(t, strings.ReplaceAll(stdout, dir, "/var/lib/lockd"))
		return code == exit.Failure && strings.Contains(stdout, "unhealthy: n3") &&
			strings.Contains(stdout, "→ check that the node")
	})
}

// TestDoctorPreflight tests the checks that doctor runs if no local node is running.
func TestDoctorPreflight(t *testing.T) {
	tier.System(t)
	t.Parallel()
	tcpListener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = tcpListener.Close() }()
	udpConn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = udpConn.Close() }()
	dir := filepath.Join(t.TempDir(), "data")
	baseArgs := []string{
		"--data-dir", dir, "--min-free", "1B", "--listen-http", "127.0.0.1:0", "--listen-client", "127.0.0.1:0",
		"--listen-raft", "127.0.0.1:0",
	}
	run := func(want int, args ...string) *doctor.Report {
		t.Helper()
		stdout, stderr, code := clitest.Run(t, "",
			append(append([]string{"doctor", "-o", "json"}, baseArgs...), args...)...)
		result := parseFindings(t, stdout)
		total := len(result.Findings)
		result.Findings = slices.DeleteFunc(result.Findings, func(f doctor.Finding) bool {
			return strings.Contains(f.Detail, "too slow for a leader") ||
				strings.Contains(f.Detail, "is on an in-memory file system")
		})
		// The removed findings mean that the test machine's disk is slow or a tmpfs. They make
		// doctor fail regardless of the test case.
		if len(result.Findings) < total {
			want = exit.Failure
		}
		if code != want {
			t.Fatalf("%v: got exit code %d (want %d), output:\n%s%s", args, code, want, stdout, stderr)
		}
		return result
	}
	report := run(0)
	checkFinding(t, "free ports", report, "ports", doctor.OK, "client port 127.0.0.1:0 is free")
	checkFinding(t, "free ports", report, "ports", doctor.OK, "HTTP port 127.0.0.1:0 is free")
	if report.Count(doctor.Problem) > 0 {
		t.Errorf("got findings %+v, want no problems", report.Findings)
	}
	checkFinding(t, "TCP port in use", run(exit.Failure, "--listen-raft", tcpListener.Addr().String()),
		"ports", doctor.Problem, "is in use: another process is listening")
	checkFinding(t, "non-local address", run(exit.Failure, "--listen-raft", "192.0.2.1:7401", "--insecure"),
		"ports", doctor.Problem, "does not belong to this host")
	membersReport := run(0, "--name", "n1",
		"--initial-cluster", "n1=127.0.0.1:1,n2="+tcpListener.Addr().String()+",n3=127.0.0.1:2")
	checkFinding(t, "initial cluster", membersReport, "ports", doctor.OK,
		"Raft port "+tcpListener.Addr().String()+" is reachable")
	checkFinding(t, "initial cluster", membersReport, "ports", doctor.OK,
		"127.0.0.1:2 is reachable, but no node is listening yet")
	seedsReport := run(exit.Failure, "--name", "n1", "--join", tcpListener.Addr().String()+",n2.invalid",
		"--listen-gossip", udpConn.LocalAddr().String())
	checkFinding(t, "reachable seed", seedsReport, "ports", doctor.OK,
		"gossip (TCP) port "+tcpListener.Addr().String()+" is reachable")
	checkFinding(t, "unresolvable seed", seedsReport, "ports", doctor.Problem, "n2.invalid")
	checkFinding(t, "UDP port in use", seedsReport, "ports", doctor.Problem,
		"gossip port "+udpConn.LocalAddr().String()+" is in use: held by a process that does not accept connections")

	for _, test := range []struct {
		code     int
		wantText string
		args     []string
	}{
		{exit.Usage, "use host:port", []string{"--listen-raft", "nowhere:"}},
		{exit.Usage, "invalid number", []string{"--max-connections", "many"}},
		{exit.Unavailable, "address with --http", []string{"--http", "127.0.0.1:1"}},
	} {
		_, stderr, code := clitest.Run(t, "", append([]string{"doctor", "--data-dir", dir}, test.args...)...)
		if code != test.code || !strings.Contains(stderr, test.wantText) {
			t.Errorf("%v: got exit code %d (want %d), stderr: %s", test.args, code, test.code, stderr)
		}
	}
}

// checkFinding checks that the report has a finding with the given check, severity and detail text.
// It also checks that every warning and problem has advice, and that no other finding does.
func checkFinding(t *testing.T, name string, report *doctor.Report, check, severity, detail string) {
	t.Helper()
	found := false
	for _, finding := range report.Findings {
		found = found ||
			finding.Check == check && finding.Severity == severity && strings.Contains(finding.Detail, detail)
		if finding.Subject == "" || finding.Detail == "" || (finding.Severity != doctor.OK) != (finding.Advice != "") {
			t.Errorf("%s: malformed finding %+v", name, finding)
		}
	}
	if !found {
		t.Errorf("%s: no %s finding for check %q contains %q: %+v", name, severity, check, detail, report.Findings)
	}
}
