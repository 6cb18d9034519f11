package doctor

import (
	"strings"
	"testing"

	"github.com/lockd/lockd/lockd"
)

func TestStalledDisksAreNotALostQuorum(t *testing.T) {
	stalled := lockd.MemberReport{Disk: lockd.DiskStalled}
	h := &lockd.ClusterHealth{Voters: 3, Healthy: 1, Needed: 2, Margin: -1, Servers: []lockd.ServerHealth{
		{Name: "n1", Fit: true}, {Name: "n2", MemberReport: stalled}, {Name: "n3", MemberReport: stalled},
	}}
	r := &Report{}
	r.CheckQuorum(h, nil)
	checkFinding(t, "two stalled disks", r, "quorum", Problem,
		"too few working disks; unhealthy: n2 (disk stalled), n3 (disk stalled)")
}

func TestBrokenLinksAreNotALostQuorum(t *testing.T) {
	unlinked := lockd.MemberReport{LinkError: "connection refused"}
	h := &lockd.ClusterHealth{Voters: 2, Healthy: 1, Needed: 2, Margin: -1, Servers: []lockd.ServerHealth{
		{Name: "n1", Fit: true}, {Name: "n2", MemberReport: unlinked},
	}}
	r := &Report{}
	r.CheckQuorum(h, nil)
	r.CheckMembers(lockd.NodeStatus{}, h)
	checkFinding(t, "summary", r, "quorum", Problem, "too few voters serve clients; unhealthy: n2 (cannot forward)")
	checkFinding(t, "cause", r, "members", Problem, "connection refused")
	if got := HealthAdvice(h); got != linkAdvice {
		t.Errorf("got advice %q, want %q", got, linkAdvice)
	}
}

func TestBootstrapSettingsOfMembersAreReported(t *testing.T) {
	r := &Report{}
	r.CheckBootstrapSettings(&lockd.ClusterHealth{Servers: []lockd.ServerHealth{
		{Name: "n1", CreatesCluster: "bootstrap_expect"},
		{Name: "n2"},
		{Name: "n3", CreatesCluster: "initial_cluster"},
	}})
	checkFinding(t, "n1", r, "bootstrap", Warning, "bootstrap_expect is still set on n1;")
	checkFinding(t, "n3", r, "bootstrap", Warning, "initial_cluster is still set on n3;")
}

func TestHealthAdviceAgreesWithOtherFindings(t *testing.T) {
	h := &lockd.ClusterHealth{Margin: -1, Servers: []lockd.ServerHealth{{Fit: true}, {}, {}}}
	for _, disk := range []string{"", lockd.DiskStalled} {
		h.Servers[1].Disk = disk
		if got := HealthAdvice(h); !strings.HasSuffix(got, noQuorumAdvice) {
			t.Errorf("no quorum, disk %q: got %q, want the advice to keep the data", disk, got)
		}
	}
	h = &lockd.ClusterHealth{Servers: []lockd.ServerHealth{{ReloadError: "bad key"}}}
	if got := HealthAdvice(h); !strings.HasPrefix(got, "first fix the files") {
		t.Errorf("failed reload: got %q, want the advice to fix the files before a restart", got)
	}
}
