package lockd_test

import (
	"net/http"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// withRules returns an option that gives a node access rules and a data directory.
func (p *pki) withRules() func(*lockd.Config) {
	rules := p.writeFile("access.yaml", []byte("identities:\n  app: { certificates: [app], may: [{ admin: true }] }\n"))
	return func(c *lockd.Config) { c.AccessFile = rules }
}

func TestNodeWithoutRulesIsNotAdmitted(t *testing.T) {
	tier.System(t)
	for name, leaderHasRules := range map[string]bool{"leader with rules": true, "leader without rules": false} {
		t.Run(name, func(t *testing.T) {
			withSimCluster(t, func(t *testing.T, sim *simCluster) {
				p := newPKI(t)
				sim.startThree(p.withMode(lockd.TLSRequire))
				sim.restartWith(sim.Nodes[0], p.withRules())
				sim.awaitMembers("n1 n2 n3", sim.Nodes...)
				leader := map[bool]string{true: "n1", false: "n2"}[leaderHasRules]
				mustExecute(t, sim.Nodes[0].Server, lockd.CommandTransfer, leader)

				n4 := sim.add(p.withMode(lockd.TLSRequire))
				n4.Config.ListenHTTP = hostIP(3) + ":7403"
				n4.Start()
				time.Sleep(20 * time.Second)
				members, applied := sim.members(sim.Nodes[0]), sim.status(n4).Applied
				if members != "n1 n2 n3" || applied != 0 {
					t.Fatalf("members %s, %d entries on n4; want n4 to stay out", members, applied)
				}
				if _, body := sim.httpGet(n4, "/ready", nil); !strings.Contains(body, "n1 has access rules") {
					t.Errorf("/ready of n4 = %q, want the reason for the rejection", body)
				}
				if status, _ := sim.httpGet(n4, "/snapshot", p.appTLS); status != http.StatusServiceUnavailable {
					t.Errorf("/snapshot of n4 has status %d, want 503", status)
				}

				sim.restartWith(n4, p.withRules())
				sim.awaitMembers("n1 n2 n3 n4", sim.Nodes...)
			})
		})
	}
}

func TestMemberKeepsItsRulesUnlessTheyAreRemovedDeliberately(t *testing.T) {
	tier.System(t)
	withSimCluster(t, func(t *testing.T, sim *simCluster) {
		p := newPKI(t)
		sim.startThree(p.withMode(lockd.TLSRequire), func(c *lockd.Config) {
			c.Memory, c.Disk, c.DataDir = false, nil, filepath.Join(t.TempDir(), "data")
		})
		restartAll := func(change func(*lockd.Config)) {
			for _, n := range sim.Nodes {
				sim.restartWith(n, change)
				sim.awaitMembers("n1 n2 n3", sim.Nodes...)
			}
		}
		restartAll(p.withRules())
		sim.restartWith(sim.Nodes[0], func(c *lockd.Config) { c.AccessFile = "" })
		wantError(t, "a start without the rules", sim.Nodes[0].Wait(time.Minute), "--access-file", "--tls-mode prefer")

		restartAll(func(c *lockd.Config) { c.AccessFile, c.TLSMode = "", lockd.TLSPrefer })
		restartAll(p.withMode(lockd.TLSRequire))
	})
}
