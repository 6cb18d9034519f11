package adminclient

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/platform/netaddr"
	"github.com/lockd/lockd/lockd"
)

// A Purpose is the reason why a command needs an HTTP port. It determines which nodes qualify, and
// what happens if the endpoints belong to different clusters.
type Purpose int

// The purposes, and the nodes that qualify for each.
const (
	// Any node; if the endpoints span clusters, only one may have a leader.
	PurposeRead     Purpose = iota
	PurposeChange           // like PurposeRead
	PurposeBackup           // any node, but only if all endpoints belong to one cluster
	PurposeDiagnose         // any node, even if the endpoints span clusters
	PurposeHealth           // only the node at an endpoint, not another member
	PurposeInit             // a node at an endpoint, if no endpoint has a cluster
	PurposeJoin             // a node without a cluster, on this host or at an endpoint
)

// A Target is the HTTP port of a node.
type Target struct {
	Address string // host:port
	tlsOnly bool   // never use plaintext
	// acceptsPlaintext is true if the node has reported that on its client port.
	acceptsPlaintext bool
	// serverName is the host of the node's endpoint, which its certificate is known to have. It is
	// empty if the node was not discovered.
	serverName string
	// omitCredential is true if Address is a loopback address that was derived from a remote
	// endpoint. A different node may be listening there, so the credential is not sent.
	omitCredential bool

	Status lockd.NodeStatus // zero until Identify succeeds
	Err    error            // error from Identify
}

// ParseTarget parses an HTTP address. The scheme and the port are optional.
func ParseTarget(text string) *Target {
	address, tlsOnly := strings.CutPrefix(text, "https://")
	address = strings.TrimRight(strings.TrimPrefix(address, "http://"), "/")
	return &Target{Address: netaddr.WithPort(address, DefaultHTTPPort), tlsOnly: tlsOnly}
}

// String names the node, its cluster and its address.
func (t *Target) String() string {
	switch {
	case t.Status.Node == "":
		return "the node at " + t.Address
	case t.Status.Cluster == "":
		return fmt.Sprintf("node %s (%s), which has no cluster yet", t.Status.Node, t.Address)
	}
	return fmt.Sprintf("node %s of cluster %s (%s)", t.Status.Node, t.Status.Cluster, t.Address)
}

// ID returns the cluster of an identified node.
func (t *Target) ID() ClusterID { return newClusterID(t.Status) }

// HasNoCluster reports whether the node is running and has not joined or created a cluster yet.
func (t *Target) HasNoCluster() bool { return t.Err == nil && t.Status.Cluster == "" }

// Identify reads the status of a node into t, and reports whether it succeeded.
func (c *Client) Identify(ctx context.Context, t *Target) bool {
	var text []byte
	text, t.Err = c.fetchFrom(ctx, t, http.MethodGet, "/status", nil)
	if t.Err != nil {
		return false
	}
	if err := json.Unmarshal(text, &t.Status); err != nil || t.Status.Node == "" {
		t.Err = diagnose.NotHTTPPort.Wrap(t.Address, nil)
	}
	return t.Err == nil
}

// localHTTP returns the address at which a node on this host would have its HTTP port.
func (c *Client) localHTTP() string {
	listen := cmp.Or(c.LocalHTTP, os.Getenv("LOCKD_LISTEN_HTTP"))
	if listen == "" || listen == lockd.Off {
		return lockd.DefaultListenHTTP
	}
	return netaddr.Dialable(listen)
}

// Select sets c.Target to the node that receives the command's HTTP requests. If --http or
// LOCKD_HTTP is set, that address is used. Otherwise Select discovers a node via the endpoints. If
// no endpoints are set either, it uses the default HTTP address.
func (c *Client) Select(ctx context.Context, p Purpose) error {
	if c.HTTP.Value == "" && c.Endpoints.IsSet {
		return c.UsageErrorf("--http is empty: omit it to use the endpoints")
	}
	if c.HTTP.IsSet || !c.Endpoints.IsSet {
		return c.selectByAddress(ctx, ParseTarget(c.HTTP.Value), p)
	}
	if c.Probes == nil {
		c.Probes = c.ProbeAll(ctx, c.Endpoints.Value, c.Timeout)
	}
	cluster, _ := c.Probes.Primary()
	if p == PurposeInit && cluster != nil {
		return &exit.Error{
			Code: exit.Failure, Err: fmt.Errorf("%s already belongs to a cluster: %s",
				cluster[0].Endpoint, cluster.id()),
			Hint: "to add a node to it, see: lockd help cluster\n" +
				"to create a separate cluster, name its first node with -e or --http",
		}
	}
	if err := c.checkSplit(cluster.id(), p); err != nil {
		return err
	}
	found, err := c.discover(ctx, cluster, p)
	if err != nil {
		return exit.Join([]error{c.Probes.SplitError(), err})
	}
	c.Target, c.fallbacks = found[0], found[1:]
	return nil
}

// selectByAddress selects a node by its HTTP address. Unless --http is on the command line, it also
// checks that the node and the endpoints belong to one cluster.
func (c *Client) selectByAddress(ctx context.Context, t *Target, p Purpose) error {
	c.Target = t
	fromEnv := c.HTTP.IsSet && !c.HTTP.OnCommandLine
	mustMatch := fromEnv && c.Endpoints.OnCommandLine
	if p == PurposeHealth && !mustMatch {
		return nil
	}
	if !c.Identify(ctx, t) {
		code, _ := exit.Status(t.Err)
		if !mustMatch && (p == PurposeChange || p == PurposeBackup) && code != exit.Unavailable {
			// Send the request even though the node could not be identified. The node checks the
			// permission itself, and records a denial in its audit log.
			return nil
		}
		return t.Err
	}
	switch {
	case mustMatch:
		c.Probes = c.ProbeAll(ctx, c.Endpoints.Value, c.Timeout)
		if err := c.checkEnvTarget(ctx, t, p); err != nil {
			return err
		}
	case !c.Endpoints.IsSet || (p != PurposeDiagnose && (!fromEnv || t.HasNoCluster())):
		return nil
	default:
		c.Probes = c.ProbeAll(ctx, c.Endpoints.Value, StatusTimeout)
	}
	if len(c.Probes.InCluster(t.ID())) > 0 {
		return c.checkSplit(t.ID(), p)
	}
	if lines := c.Probes.Describe(); len(lines) > 0 && !t.HasNoCluster() {
		c.Logf("warning: using %s, which is not in the cluster of the endpoints: %s", t, strings.Join(lines, "; "))
	}
	return nil
}

// checkEnvTarget returns an error unless the node at LOCKD_HTTP belongs to the cluster that -e
// selects. Either setting could be the mistake, so neither takes precedence.
func (c *Client) checkEnvTarget(ctx context.Context, t *Target, p Purpose) error {
	cluster, _ := c.Probes.Primary()
	if len(c.Probes.InCluster(t.ID())) > 0 || c.qualifies(ctx, t, cluster, p) {
		return nil
	}
	selected := strings.Join(c.Probes.Describe(), "; ")
	if selected == "" {
		selected = strings.Join(c.Endpoints.Value, ", ") + " (no response)"
	}
	return diagnose.ConflictingHTTP.Wrap(fmt.Sprintf(":\n-e selects %s\nLOCKD_HTTP selects node %s at %s: %s",
		selected, t.Status.Node, t.Address, t.ID()), nil)
}

// checkSplit handles endpoints that belong to different clusters. If the command can safely
// continue with the cluster that id identifies, checkSplit prints a warning. Otherwise it returns
// an error.
//
// If only one of the clusters has a leader, changes to that cluster are safe, because the others
// grant no locks. A backup is not safe: the nodes without a leader may have the real data, while
// the leader may be a wiped node that has created a new cluster.
func (c *Client) checkSplit(id ClusterID, p Purpose) error {
	err := c.Probes.SplitError()
	if err == nil || p == PurposeDiagnose {
		return nil
	}
	primary, unambiguous := c.Probes.Primary()
	if !unambiguous || p == PurposeBackup || !primary.id().matches(id) {
		return err
	}
	c.Logf("warning: using the only cluster that has a leader; stop the nodes of the others: %s",
		strings.Join(c.Probes.Describe(), "; "))
	return nil
}

// SelectToRead selects a node for a read-only command, and prints which node it selected.
func (c *Client) SelectToRead(ctx context.Context) error {
	err := c.Select(ctx, PurposeRead)
	if err == nil {
		c.Logf("reading from %s", c.Target)
	}
	return err
}

// WithFallback calls try, which must send its requests to c.Target. If try fails and canRetry is
// true, WithFallback repeats the call with the other nodes at the endpoints, and then with the
// remaining members of the cluster. A node that was selected by its HTTP address has no fallback.
func (c *Client) WithFallback(ctx context.Context, p Purpose, try func() (canRetry bool, err error)) error {
	tried := make(map[string]bool) // by node name, because a node can have several addresses
	searchMembers := !c.HTTP.IsSet && c.Endpoints.IsSet
	for {
		tried[c.Target.Status.Node] = true
		canRetry, err := try()
		if err == nil || !canRetry || ctx.Err() != nil {
			return err
		}
		c.fallbacks = slices.DeleteFunc(c.fallbacks, func(t *Target) bool { return tried[t.Status.Node] })
		if len(c.fallbacks) == 0 && searchMembers {
			searchMembers = false
			members := c.discoverMembers(ctx, c.Probes.InCluster(c.Target.ID()), p)
			c.fallbacks = slices.DeleteFunc(members, func(t *Target) bool { return tried[t.Status.Node] })
		}
		if len(c.fallbacks) == 0 {
			return err
		}
		c.Target, c.fallbacks = c.fallbacks[0], c.fallbacks[1:]
		reason, _, _ := strings.Cut(err.Error(), "\n")
		c.Logf("warning: %s; trying node %s", reason, c.Target.Status.Node)
	}
}
