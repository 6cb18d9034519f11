package doctor

import (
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

func TestBootstrapSettingsOfMembersAreReported(t *testing.T) {
	r := &Report{}
	r.CheckBootstrapSettings(&lockd.ClusterHealth{Servers: []lockd.ServerHealth{
		{Name: "n1", MemberReport: lockd.MemberReport{CreatesCluster: "bootstrap_expect"}},
		{Name: "n2"},
		{Name: "n3", MemberReport: lockd.MemberReport{CreatesCluster: "initial_cluster"}},
	}})
	checkFinding(t, "n1", r, "bootstrap", Warning, "bootstrap_expect is still set on n1;")
	checkFinding(t, "n3", r, "bootstrap", Warning, "initial_cluster is still set on n3;")
}
