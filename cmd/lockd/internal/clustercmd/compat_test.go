package clustercmd

import (
	"errors"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/lockd"
)

// TestClusterStatusJSONValues checks that the JSON output keeps its unusual strings, such
// as "well" for healthy and "silent" for unreachable, while the table uses the standard terms.
func TestClusterStatusJSONValues(t *testing.T) {
	status := lockd.NodeStatus{Node: "n1", Cluster: "aa", Nodes: []lockd.NodeState{{Name: "n1", ID: "1"}}}
	health := func(healthy, failureTolerance int, s lockd.ServerHealth) *lockd.ClusterHealth {
		s.ID = "1"
		return &lockd.ClusterHealth{
			Voters: 3, Healthy: healthy, Needed: 2, Margin: failureTolerance, Servers: []lockd.ServerHealth{s},
		}
	}
	for _, test := range []struct {
		health              *lockd.ClusterHealth
		wantJSON, wantTable []string
	}{
		{
			health:    health(3, 1, lockd.ServerHealth{Fit: true, Healthy: 2000}),
			wantJSON:  []string{`"state": "well, 2s"`, `"quorum": "3 of 3 voters healthy, 2 needed: 1 more may fail"`},
			wantTable: []string{" healthy, 2s ", "quorum   3 of 3 voters healthy, 2 needed: 1 more may fail\n"},
		},
		{
			health: health(2, 0, lockd.ServerHealth{Silent: 3000}),
			wantJSON: []string{
				`"state": "silent, 3s"`, `"quorum": "2 of 3 voters healthy, 2 needed: 0 more may fail"`,
			},
			wantTable: []string{" unreachable, 3s "},
		},
		{
			health: health(1, -1, lockd.ServerHealth{}),
			wantJSON: []string{
				`"state": "unwell"`, `"quorum": "1 of 3 voters healthy, 2 needed: nothing can be decided"`,
			},
			wantTable: []string{" unhealthy ", "quorum   1 of 3 voters healthy, 2 needed: quorum lost\n"},
		},
		{wantJSON: []string{`"state": ""`, `"quorum": "not known"`}, wantTable: []string{"quorum   unknown\n"}},
	} {
		view := newClusterView(status, nil, test.health, errors.New("no leader"))
		for asJSON, wants := range map[bool][]string{true: test.wantJSON, false: test.wantTable} {
			got, err := captureOutput(asJSON, func(c *cmdContext) error {
				c.admin = &adminclient.Client{Target: adminclient.ParseTarget("n1:7403")}
				return c.printCluster(view)
			})
			if err != nil {
				t.Fatal(err)
			}
			for _, want := range wants {
				if !strings.Contains(got, want) {
					t.Errorf("output does not contain %q:\n%s", want, got)
				}
			}
		}
	}
}
