package doctor

import (
	"errors"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/lockd"
)

// checkFinding checks that r has a finding with the given check and severity whose detail contains
// want. It also checks that every warning and problem has advice, and that no other finding does.
func checkFinding(t *testing.T, name string, r *Report, check, severity, want string) {
	t.Helper()
	found := false
	for _, f := range r.Findings {
		found = found || f.Check == check && f.Severity == severity && strings.Contains(f.Detail, want)
		if f.Subject == "" || f.Detail == "" || (f.Severity != OK) != (f.Advice != "") {
			t.Errorf("%s: malformed finding %+v", name, f)
		}
	}
	if !found {
		t.Errorf("%s: got %+v, want a %q finding with severity %s that contains %q",
			name, r.Findings, check, severity, want)
	}
}

func healthyHost() lockd.Host {
	return lockd.Host{
		Time:       time.Now(),
		Sync:       lockd.ClockSync{Known: true, Synced: true, Error: 3},
		Files:      65536,
		FilesOpen:  40,
		Processors: 4,
		Parallel:   6,
		Disk: lockd.DiskCheck{
			Path:    "/d",
			Free:    10 << 30,
			Mark:    512 << 20,
			Records: 100,
			P50:     200 * time.Microsecond,
			P99:     time.Millisecond,
			Max:     2 * time.Millisecond,
		},
	}
}

func TestCheckHost(t *testing.T) {
	for _, test := range []struct {
		name, check, severity, want string
		modify                      func(h *lockd.Host)
	}{
		{"healthy", "disk", OK, "p50 200µs, p99 1ms", func(*lockd.Host) {}},
		{"healthy", "space", OK, "10 GiB free", func(*lockd.Host) {}},
		{"healthy", "clock", OK, "synchronized by NTP", func(*lockd.Host) {}},
		{"healthy", "files", OK, "40 of 65536", func(*lockd.Host) {}},
		{"healthy", "processors", OK, "4 CPUs, GOMAXPROCS 6", func(*lockd.Host) {}},
		{"slow", "disk", Warning, "p99 11ms", func(h *lockd.Host) { h.Disk.P99 = 11 * time.Millisecond }},
		{
			"too slow", "disk", Problem, "too slow for a leader",
			func(h *lockd.Host) { h.Disk.P99 = 300 * time.Millisecond },
		},
		{"read-only", "disk", Problem, "permission denied", func(h *lockd.Host) { h.Disk.Error = "permission denied" }},
		{
			"memory", "disk", Problem, "/d is on an in-memory file system: tmpfs",
			func(h *lockd.Host) { h.Disk.Kind = "tmpfs" },
		},
		{
			"network file system", "disk", Warning, "nfs; fsync latency of 100 writes",
			func(h *lockd.Host) { h.Disk.Kind = "nfs" },
		},
		{"no data directory", "disk", Warning, "in memory", func(h *lockd.Host) { h.Disk = lockd.DiskCheck{} }},
		{
			"full", "space", Problem, "100 MiB free, below the minimum of 512 MiB",
			func(h *lockd.Host) { h.Disk.Free = 100 << 20 },
		},
		{
			"nearly full", "space", Warning, "600 MiB free, close to the minimum",
			func(h *lockd.Host) { h.Disk.Free = 600 << 20 },
		},
		{"no NTP", "clock", Warning, "not synchronized", func(h *lockd.Host) { h.Sync.Synced = false }},
		{"NTP unknown", "clock", OK, "status unknown", func(h *lockd.Host) { h.Sync = lockd.ClockSync{} }},
		{
			"clock before build date", "clock", Problem, "before the build",
			func(h *lockd.Host) { h.ClockError = "the clock is before the build" },
		},
		{"low file limit", "files", Problem, "limit of 256", func(h *lockd.Host) { h.Files = 256 }},
		{"file limit below max connections", "files", Warning, "limit is 4096", func(h *lockd.Host) { h.Files = 4096 }},
		{"no room for the HTTP port", "files", Warning, "only 18664 of", func(h *lockd.Host) { h.Files = 21000 }},
		{"no room for handshakes", "files", Warning, "only 19999 of", func(h *lockd.Host) { h.Files = 22335 }},
		{"sufficient file limit", "files", OK, "40 of 22336", func(h *lockd.Host) { h.Files = 22336 }},
		{"file limit nearly reached", "files", Problem, "60000 of 65536", func(h *lockd.Host) { h.FilesOpen = 60000 }},
		{
			"quota", "processors", Warning, "quota 2; throttled 7 times",
			func(h *lockd.Host) { h.Quota, h.Throttled = 2, 7 },
		},
		{"small quota", "processors", Warning, "quota 0.5", func(h *lockd.Host) { h.Quota = 0.5 }},
		{"sufficient quota", "processors", OK, "quota 4", func(h *lockd.Host) { h.Quota = 4 }},
	} {
		h, r := healthyHost(), &Report{}
		test.modify(&h)
		r.CheckHost(h, &config.Config{Values: *config.Defaults()})
		checkFinding(t, test.name, r, test.check, test.severity, test.want)
		if test.severity == OK && r.Count(OK) < len(r.Findings) {
			t.Errorf("%s: got %+v, want no warnings or problems", test.name, r.Findings)
		}
	}
}

func TestCheckBudgets(t *testing.T) {
	r := &Report{}
	r.CheckBudgets(&lockd.Diagnostics{
		Node:    "n1",
		Budgets: []lockd.Budget{{Name: "state", Used: 80, Limit: 100}, {Name: "connections", Used: 79, Limit: 100}},
	})
	checkFinding(t, "at the threshold", r, "budgets", Warning, "state 80% full")
	checkFinding(t, "below the threshold", r, "budgets", OK, "connections 79%")
	r = &Report{}
	if r.CheckBudgets(&lockd.Diagnostics{}); len(r.Findings) > 0 {
		t.Errorf("node without budgets: got %+v, want no findings", r.Findings)
	}
}

func TestCheckPeersAndVersions(t *testing.T) {
	healthy := lockd.PeerCheck{
		Name:    "n2",
		Raft:    "b:1",
		Client:  "b:2",
		Gossip:  "1.2.3.4:3",
		Version: "v1.2.0",
		Clock: lockd.ClockCheck{
			Known:       true,
			Ahead:       time.Millisecond,
			Uncertainty: time.Millisecond,
			Faster:      0.0001,
			Uncertain:   0.0005,
		},
	}
	for _, test := range []struct {
		name, check, severity, want string
		modify                      func(p *lockd.PeerCheck)
	}{
		{"healthy", "ports", OK, "Raft port b:1 is reachable", func(*lockd.PeerCheck) {}},
		{"healthy", "ports", OK, "client port b:2 is reachable", func(*lockd.PeerCheck) {}},
		{"healthy", "ports", OK, "gossip (UDP) port 1.2.3.4:3 is reachable", func(*lockd.PeerCheck) {}},
		{"healthy", "ports", OK, "gossip (TCP) port 1.2.3.4:3 is reachable", func(*lockd.PeerCheck) {}},
		{
			"healthy", "clock", OK, "1ms ahead of this node (± 1ms); runs 0.01% faster (± 0.05)",
			func(*lockd.PeerCheck) {},
		},
		{
			"Raft port closed", "ports", Problem, "Raft port b:1: refused",
			func(p *lockd.PeerCheck) { p.RaftError = "refused" },
		},
		{
			"client port closed", "ports", Problem, "client port b:2: refused",
			func(p *lockd.PeerCheck) { p.ClientError = "refused" },
		},
		{
			"UDP blocked", "ports", Problem, "(UDP) port 1.2.3.4:3: timeout",
			func(p *lockd.PeerCheck) { p.UDPError = "timeout" },
		},
		{"TCP blocked", "ports", Problem, "(TCP) port 1.2.3.4:3: EOF", func(p *lockd.PeerCheck) { p.TCPError = "EOF" }},
		{"ahead", "clock", Warning, "2s ahead of", func(p *lockd.PeerCheck) { p.Clock.Ahead = 2 * time.Second }},
		{"behind", "clock", Problem, "1h behind", func(p *lockd.PeerCheck) { p.Clock.Ahead = -time.Hour }},
		{"small drift", "clock", Warning, "runs 0.20% faster", func(p *lockd.PeerCheck) { p.Clock.Faster = 0.002 }},
		{"large drift", "clock", Problem, "runs 2.00% slower", func(p *lockd.PeerCheck) { p.Clock.Faster = -0.02 }},
		{
			"not measured", "clock", OK, "could not be measured",
			func(p *lockd.PeerCheck) { p.Clock.Faster, p.Clock.Uncertain = 0.02, 0.03 },
		},
		{
			"one minor apart", "versions", Warning, "v1.2.0 on n1; v1.3.1 on n2: 1 minor version apart",
			func(p *lockd.PeerCheck) { p.Version = "v1.3.1" },
		},
		{
			"patch releases", "versions", Warning, "0 minor versions apart",
			func(p *lockd.PeerCheck) { p.Version = "v1.2.7" },
		},
		{
			"three minors apart", "versions", Problem, "3 minor versions apart",
			func(p *lockd.PeerCheck) { p.Version = "v1.5.0" },
		},
		{
			"another commit", "versions", Warning, "v1.2.0+0123456789ab on n2: 0 minor versions apart",
			func(p *lockd.PeerCheck) { p.Version = "v1.2.0+0123456789ab" },
		},
		{"development build", "versions", Warning, "(devel) on n2", func(p *lockd.PeerCheck) { p.Version = "(devel)" }},
		{"healthy", "versions", OK, "v1.2.0 on 2 nodes", func(*lockd.PeerCheck) {}},
		{"version not reported", "versions", OK, "v1.2.0 on 1 node", func(p *lockd.PeerCheck) { p.Version = "" }},
	} {
		p, r := healthy, &Report{}
		test.modify(&p)
		c := &lockd.Diagnostics{
			Node:    "n1",
			Version: "v1.2.0",
			Listens: lockd.Addresses{Client: "a:2", Raft: "a:1"},
			Peers:   []lockd.PeerCheck{p},
		}
		r.CheckPeers(c)
		r.CheckVersions(c)
		checkFinding(t, test.name, r, test.check, test.severity, test.want)
		if test.severity == OK && r.Count(OK) < len(r.Findings) {
			t.Errorf("%s: got %+v, want no warnings or problems", test.name, r.Findings)
		}
	}
}

func TestCheckAccessRules(t *testing.T) {
	for _, test := range []struct{ name, local, peer, severity, want string }{
		{"same rules", "aa", "aa", OK, "the same rules on 2 nodes"},
		{"different rules", "aa", "bb", Problem, "rules aa on n1; rules bb on n2"},
		{"peer without rules", "aa", "none", Problem, "rules aa on n1; rules none on n2"},
		{"no rules", "none", "none", "", ""},
		{"peer is unreachable", "none", "", "", ""},
	} {
		r := &Report{}
		r.CheckAccessRules(
			&lockd.Diagnostics{Node: "n1", Rules: test.local, Peers: []lockd.PeerCheck{{Name: "n2", Rules: test.peer}}},
		)
		if test.severity == "" {
			if len(r.Findings) > 0 {
				t.Errorf("%s: got %+v, want no findings", test.name, r.Findings)
			}
			continue
		}
		checkFinding(t, test.name, r, "access", test.severity, test.want)
	}
}

func TestCheckQuorum(t *testing.T) {
	health := func(voters, healthy, failureTolerance int) lockd.ClusterHealth {
		h := lockd.ClusterHealth{Voters: voters, Healthy: healthy, Needed: voters/2 + 1, Margin: failureTolerance}
		for i := range voters {
			h.Servers = append(h.Servers, lockd.ServerHealth{Name: string(rune('a' + i)), Fit: i < healthy})
		}
		return h
	}
	for _, test := range []struct {
		severity, want string
		health         lockd.ClusterHealth
		err            error
	}{
		{OK, "3 of 3 voters healthy, 2 needed: 1 more may fail", health(3, 3, 1), nil},
		{Warning, "1 of 1 voter healthy", health(1, 1, 0), nil},
		{Warning, "2 of 2 voters", health(2, 2, 0), nil},
		{Problem, "unhealthy: c", health(3, 2, 0), nil},
		{Problem, "quorum lost", health(3, 1, -1), nil},
		{Problem, "no leader", lockd.ClusterHealth{}, errors.New("no leader")},
	} {
		r := &Report{}
		r.CheckQuorum(&test.health, test.err)
		checkFinding(t, "quorum", r, "quorum", test.severity, test.want)
	}
}

// TestAdviceDependsOnErrorCode checks that the advice is independent of the error message.
func TestAdviceDependsOnErrorCode(t *testing.T) {
	for _, message := range []string{"no leader is known: TLS mismatch with n2", "this node was removed", "reworded"} {
		for code, want := range map[lockd.ErrorCode]string{
			lockd.CodeNoLeader:    noQuorumAdvice,
			lockd.CodeRemoved:     "",
			lockd.CodeTLSMismatch: mismatchAdvice,
		} {
			r := &Report{}
			r.CheckQuorum(nil, &adminclient.ResponseError{Code: code, Body: message})
			r.CheckSecurity(lockd.NodeStatus{Mismatches: []string{message}})
			if len(r.Findings) != 1 || r.Findings[0].Advice != want {
				t.Errorf("health error %q (%s): got %+v, want one finding with advice %q",
					message, code, r.Findings, want)
			}

			wantMismatch := code == lockd.CodeTLSMismatch
			advice := JoinAdvice(lockd.NodeStatus{Waits: message, WaitsCode: code}, nil)
			if (advice == mismatchAdvice) != wantMismatch {
				t.Errorf("join error %q (%s): got advice %q, want TLS advice: %t", message, code, advice, wantMismatch)
			}

			r = &Report{}
			r.CheckPeers(&lockd.Diagnostics{Peers: []lockd.PeerCheck{{RaftError: message, RaftErrorCode: code}}})
			if advice := r.Findings[0].Advice; (advice == mismatchAdvice) != wantMismatch {
				t.Errorf("peer error %q (%s): got advice %q, want TLS advice: %t", message, code, advice, wantMismatch)
			}
		}
	}
}

func TestCheckKeys(t *testing.T) {
	member := func(name, key string, keys ...string) lockd.GossipMember {
		return lockd.GossipMember{Name: name, Status: "alive", Key: key, Keys: keys}
	}
	failed := member("n9", "k9", "k9")
	failed.Status = "failed"
	for _, test := range []struct {
		severity, want string
		members        []lockd.GossipMember
	}{
		{
			OK, "all nodes encrypt with k1",
			[]lockd.GossipMember{member("n1", "k1", "k1"), member("n2", "k1", "k1"), failed},
		},
		{Warning, "not encrypted", []lockd.GossipMember{member("n1", ""), member("n2", "")}},
		{
			Problem, "different keys: k1: n1; k2: n2",
			[]lockd.GossipMember{member("n1", "k1", "k1", "k2"), member("n2", "k2", "k2", "k1")},
		},
		{Problem, "no key: n2", []lockd.GossipMember{member("n1", "k1", "k1"), member("n2", "")}},
		{
			Warning, "still accept other keys",
			[]lockd.GossipMember{member("n1", "k1", "k1"), member("n2", "k1", "k1", "k2")},
		},
		{
			Warning, "still accept other keys",
			[]lockd.GossipMember{member("n1", "k1", "k1", "k2"), member("n2", "k1", "k2", "k1")},
		},
	} {
		r := &Report{}
		r.CheckKeys(test.members)
		checkFinding(t, "keys", r, "keys", test.severity, test.want)
		if len(r.Findings) != 1 {
			t.Errorf("got %+v, want one finding", r.Findings)
		}
	}
	r := &Report{}
	if r.CheckKeys([]lockd.GossipMember{failed, member("n1", "")}); len(r.Findings) != 0 {
		t.Errorf("node without live peers: got %+v, want no findings", r.Findings)
	}
}

func TestDialResults(t *testing.T) {
	refused := &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
	for _, test := range []struct {
		err            error
		severity, want string
	}{
		{nil, OK, "is reachable"},
		{refused, OK, "no node is listening yet"},
		{&net.DNSError{Err: "no such host", Name: "n2"}, Problem, "no such host"},
		{errors.New("i/o timeout"), Problem, "i/o timeout"},
	} {
		r := &Report{}
		r.addDialResult("n2", "Raft", "n2:7401", test.err)
		checkFinding(t, "dial", r, "ports", test.severity, test.want)
	}
}

func TestCheckCertificate(t *testing.T) {
	const day = 24 * time.Hour
	now := time.Now()
	for remaining, want := range map[time.Duration]string{20 * day: OK, 10*day + time.Hour: Warning, 0: Problem} {
		var r Report
		notAfter := now.Add(remaining)
		r.CheckCertificate(notAfter.Add(-90*day), notAfter, now)
		checkFinding(t, remaining.String(), &r, "tls", want, "the certificate")
	}
}
