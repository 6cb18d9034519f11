package clustercmd

import (
	"encoding/json"
	"strings"
	"testing"

	client "github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
)

func TestPrintStatus(t *testing.T) {
	usage := &client.Usage{Budgets: []client.Budget{
		{Name: "state", Used: 1 << 30, Limit: 5 << 30, Users: []client.BudgetUser{
			{
				Identity: "back\x1b[2Jup\nnow", Host: "db1", PID: 7,
				Session: client.SessionID{1},
				Used:    900 << 20,
			},
			{Prefix: "jobs/", Used: 1000 << 20},
		}},
		{
			Name:  "connections",
			Used:  17_000,
			Limit: 20_000,
			Users: []client.BudgetUser{{Host: "10.20.30.50", Used: 16_000}},
		},
	}}
	nodes := []nodeView{
		newNodeView(client.Node{ID: 1, Name: "n1", Address: "10.20.30.41:7400", Voter: true},
			client.Status{
				Node: 1, Leader: 1, Term: 12, Commit: 123_456, Applied: 123_456,
				Locks: 1_000_000, Sessions: 10_000, Agent: "lockd v1.0.0", Usage: usage,
			}, nil),
		newNodeView(client.Node{ID: 2, Name: "n2", Address: "10.20.30.42:7400", Voter: true},
			client.Status{
				Node: 2, Leader: 1, Term: 12, Commit: 123_456, Applied: 123_455,
				Locks: 1_000_000, Sessions: 10_000, Agent: "lockd v1.0.0",
			}, nil),
		newNodeView(client.Node{ID: 3, Name: "n3", Address: "10.20.30.43:7400", Voter: true},
			client.Status{}, client.ErrUnavailable),
		newNodeView(client.Node{ID: 4, Name: "n4", Address: "10.20.30.44:7400"},
			client.Status{Node: 4, Leader: 1, Term: 12, Agent: "lockd v1.0.0"}, nil),
	}
	for name, nodeName := range map[string]string{
		"status.txt": "", "status.json": "", "status_node.txt": "n1", "status_node.json": "n1",
	} {
		asJSON := strings.HasSuffix(name, ".json")
		out, err := captureOutput(asJSON, func(c *cmdContext) error { return c.printStatus(nodes, nodeName) })
		if err != nil {
			t.Fatal(err)
		}
		clitest.CheckGolden(t, name, out)
		if asJSON && !json.Valid([]byte(out)) {
			t.Error("output is not valid JSON")
		}
		if !asJSON {
			clitest.CheckWidth(t, out)
		}
	}
	if _, err := captureOutput(false, func(c *cmdContext) error { return c.printStatus(nodes[1:], "") }); err == nil {
		t.Error("printStatus succeeded without a leader, want an error")
	} else if code, hint := exit.Status(err); code != exit.Unavailable || hint == "" {
		t.Errorf("got exit code %d and hint %q, want 69 and a hint", code, hint)
	}
}
