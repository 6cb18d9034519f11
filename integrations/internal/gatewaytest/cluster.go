//go:build unix

package gatewaytest

import (
	"context"
	"os/exec"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/integrations/internal/check"
	"github.com/lockd/lockd/internal/test/testcluster"
)

const (
	nodeCount    = 3
	pollInterval = 20 * time.Millisecond
	// waitTimeout makes a stuck test fail with a clear message before the test binary times out.
	waitTimeout = 2 * time.Minute
)

// Main runs the tests or, in a child process, a node.
func Main(m *testing.M) { testcluster.Main(m, applySecurity) }

// Options configures a Cluster. The zero value uses neither TLS nor access rules.
type Options struct {
	// Access maps each identity to its rules in the syntax of the access file, such as
	// "hold: billing/". If Access is not nil, the cluster enforces the rules, and the nodes and
	// gateways use TLS. The credential of an identity is Credential(identity).
	Access map[string]string
}

// A Cluster is three node processes. Only Client and Leader are safe for concurrent use.
type Cluster struct {
	*testcluster.Processes

	// CAFile contains the CA of the nodes and gateways. It is empty if they do not use TLS.
	CAFile string

	t         testing.TB
	binary    string
	dir       string // contains the certificates and access rules
	endpoints []string
	security  *security // nil without access rules
	admin     *client.Client
}

// Start starts a cluster and waits until it has the newest cluster version.
func Start(t testing.TB, options Options) *Cluster {
	t.Helper()
	c := &Cluster{t: t, dir: t.TempDir(), binary: testcluster.Binary(t)}
	placements := make([]testcluster.Placement, nodeCount)
	var hosts []string
	for i := range placements {
		placements[i] = testcluster.Placement{Host: testcluster.ReserveLoopback(t), Command: c.nodeCommand}
		hosts = append(hosts, placements[i].Host)
	}
	if options.Access != nil {
		c.security = newSecurity(t, c.dir, hosts, options.Access)
		c.CAFile = c.security.path(caFile)
	}
	c.Processes = testcluster.StartAt(t, placements)
	c.endpoints = c.Endpoints()
	c.admin = c.Client(t, Admin)
	return c
}

func (c *Cluster) nodeCommand(ctx context.Context, name string, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, name, args...)
	if c.security != nil {
		cmd.Env = append(cmd.Environ(), securityEnv+"="+c.dir)
	}
	return cmd
}

// Binary returns the path of the lockd binary.
func (c *Cluster) Binary() string { return c.binary }

// Client returns a native client that is closed when t ends. With access rules, the client
// authenticates as identity.
func (c *Cluster) Client(t testing.TB, identity string) *client.Client {
	t.Helper()
	config := client.Config{Endpoints: c.endpoints, Identity: identity, CAFile: c.CAFile}
	if c.security != nil {
		config.Credential = []byte(Credential(identity))
	}
	native, err := client.New(config)
	check.OK(t, err)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(t.Context()), time.Second)
		defer cancel()
		_ = native.Close(ctx) // the cluster may be down
	})
	return native
}

// Leader waits until a node reports that it is the leader, and returns its index.
func (c *Cluster) Leader() int {
	c.t.Helper()
	leader := -1
	WaitUntil(c.t, "a leader", func() bool {
		leader = (leader + 1) % nodeCount
		ctx, cancel := context.WithTimeout(c.t.Context(), time.Second)
		defer cancel()
		status, err := c.admin.Status(ctx, c.endpoints[leader])
		return err == nil && status.Leader == status.Node
	})
	return leader
}

// WaitUntil polls done until it returns true. It fails the test after two minutes.
func WaitUntil(t testing.TB, what string, done func() bool) {
	t.Helper()
	deadline := time.Now().Add(waitTimeout)
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	for !done() {
		if time.Now().After(deadline) {
			t.Fatalf("timed out waiting for %s", what)
		}
		<-poll.C
	}
}
