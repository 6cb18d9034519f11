package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/lockd/lockd/lockd"
)

// A Purpose is the reason why a command needs an HTTP port. It determines which nodes qualify, and
// what happens if the endpoints belong to different clusters.
type purpose int

const (
	toRead     purpose = iota // any node of the only cluster, or of the only one with a leader
	toChange                  // like ToRead
	toBackUp                  // any node, but only if all endpoints belong to one cluster
	toDiagnose                // any node; the command reports different clusters itself
	toCheck                   // the node at an endpoint, and no other member
	toInit                    // a node at an endpoint, if no endpoint has a cluster
	toJoin                    // a node without a cluster, on this host or at an endpoint
)

// A Target is the HTTP port of a node.
type target struct {
	address   string // host:port
	tlsOnly   bool   // never use plaintext
	anonymous bool   // send no credential: the loopback address may belong to another node
	remote    bool   // discovered via the endpoints, and on another host

	status lockd.NodeStatus // zero until Identify succeeds
	err    error            // error from Identify
}

// nodeSelection is the result of selectNode.
type nodeSelection struct {
	target *target   // nil until a node is selected
	spares []*target // other verified nodes, best first
	probes survey    // of the endpoints; nil if they were not contacted
	secret bool      // the request contains a gossip key
	local  string    // HTTP address in the settings of this machine's node; empty: the default
}

func parseTarget(text string) *target {
	address, tlsOnly := strings.CutPrefix(text, "https://")
	address = strings.TrimRight(strings.TrimPrefix(address, "http://"), "/")
	return &target{address: withPort(address, defaultHTTPPort), tlsOnly: tlsOnly}
}

// String names the node, its cluster and its address.
func (t *target) String() string {
	switch {
	case t.status.Node == "":
		return "the node at " + t.address
	case t.status.Cluster == "":
		return fmt.Sprintf("node %s (%s), which has no cluster yet", t.status.Node, t.address)
	}
	return fmt.Sprintf("node %s of cluster %s (%s)", t.status.Node, t.status.Cluster, t.address)
}

func (t *target) id() clusterID { return clusterIDOf(t.status) }

// Waiting reports whether the node is running and has no cluster yet.
func (t *target) waiting() bool { return t.err == nil && t.status.Cluster == "" }

// Identify reads the status of a node into t, and reports whether it succeeded.
func (c *cmdContext) identify(ctx context.Context, t *target) bool {
	var text []byte
	if text, t.err = c.fetchFrom(ctx, t, http.MethodGet, "/status", nil); t.err != nil {
		return false
	}
	if err := json.Unmarshal(text, &t.status); err != nil || t.status.Node == "" {
		t.err = notHTTPPort.about(t.address, nil)
	}
	return t.err == nil
}

// flagGiven reports whether a flag is on the command line, as opposed to in the environment.
func (c *cmdContext) flagGiven(name string) bool { return slices.Contains(c.given, name) }

// localHTTP returns the address at which a node on this host would have its HTTP port.
func (c *cmdContext) localHTTP() string {
	listen := cmp.Or(c.local, os.Getenv("LOCKD_LISTEN_HTTP"))
	if listen == "" || listen == lockd.Off {
		return lockd.DefaultListenHTTP
	}
	return here(listen)
}

// Select sets c.Target to the node that receives the command's HTTP requests. --http and LOCKD_HTTP
// name it directly. Otherwise the endpoints select it, and without endpoints it is the node at the
// default address.
func (c *cmdContext) selectNode(ctx context.Context, p purpose) error {
	if c.flags.String("http") == "" && c.flags.IsSet("endpoints") {
		return c.usageErrorf("--http is empty: omit it to use the endpoints")
	}
	if c.flags.IsSet("http") || !c.flags.IsSet("endpoints") {
		return c.selectNamed(ctx, parseTarget(c.flags.String("http")), p)
	}
	if c.probes == nil {
		c.probes = c.survey(ctx, c.endpoints(), c.timeout())
	}
	cluster, _ := c.probes.primary()
	if p == toInit && cluster != nil {
		return &failure{
			code: exitFailure, err: fmt.Errorf("%s already belongs to a cluster: %s",
				cluster[0].endpoint, cluster.id()),
			hint: "to add a node to it, see: lockd help cluster\n" +
				"to create a separate cluster, name its first node with -e or --http",
		}
	}
	if err := c.checkSplit(cluster.id(), p); err != nil {
		return err
	}
	found, err := c.discover(ctx, cluster, p)
	if err != nil {
		return together([]error{c.probes.split(), err})
	}
	c.target, c.spares = found[0], found[1:]
	return nil
}

// selectNamed selects a node by its HTTP address. Unless --http is on the command line, it also
// checks that the node and the endpoints belong to one cluster.
func (c *cmdContext) selectNamed(ctx context.Context, t *target, p purpose) error {
	c.target = t
	inherited := c.flags.IsSet("http") && !c.flagGiven("http")
	mustMatch := inherited && c.flagGiven("endpoints")
	if p == toCheck && !mustMatch {
		return nil
	}
	if !c.identify(ctx, t) {
		if code, _ := verdict(t.err); !mustMatch && (p == toChange || p == toBackUp) && code != exitUnavailable {
			return nil // the node authorizes the request itself, and audits a denial
		}
		return t.err
	}
	switch {
	case mustMatch:
		c.probes = c.survey(ctx, c.endpoints(), c.timeout())
		if err := c.checkInherited(ctx, t, p); err != nil {
			return err
		}
	case !c.flags.IsSet("endpoints") || p != toDiagnose && (!inherited || t.waiting()):
		return nil
	default:
		c.probes = c.survey(ctx, c.endpoints(), statusTimeout)
	}
	if len(c.probes.inCluster(t.id())) > 0 {
		return c.checkSplit(t.id(), p)
	}
	if lines := c.probes.describe(); len(lines) > 0 && !t.waiting() {
		c.say("warning: using %s, which is not in the cluster of the endpoints: %s", t, strings.Join(lines, "; "))
	}
	return nil
}

// checkInherited returns an error unless the node at LOCKD_HTTP belongs to the cluster that -e
// selects. Either setting could be the mistake, so neither takes precedence.
func (c *cmdContext) checkInherited(ctx context.Context, t *target, p purpose) error {
	cluster, _ := c.probes.primary()
	if len(c.probes.inCluster(t.id())) > 0 || c.qualifies(ctx, t, cluster, p) {
		return nil
	}
	selected := strings.Join(c.probes.describe(), "; ")
	if selected == "" {
		selected = strings.Join(c.endpoints(), ", ") + " (no response)"
	}
	return conflictingHTTP.about(fmt.Sprintf(":\n-e selects %s\nLOCKD_HTTP selects node %s at %s: %s",
		selected, t.status.Node, t.address, t.id()), nil)
}

// checkSplit returns an error if the endpoints belong to different clusters and the command cannot
// safely continue with the cluster id. It prints a warning if the command can.
//
// Nodes without a leader grant nothing, so they do not block the repair of the live cluster. They
// do block a backup: they may have the real data, next to a wiped node that leads a new cluster.
func (c *cmdContext) checkSplit(id clusterID, p purpose) error {
	err := c.probes.split()
	if err == nil || p == toDiagnose {
		return nil
	}
	live, unambiguous := c.probes.primary()
	if !unambiguous || p == toBackUp || !live.id().matches(id) {
		return err
	}
	c.say("warning: using the only cluster that has a leader; stop the nodes of the others: %s",
		strings.Join(c.probes.describe(), "; "))
	return nil
}

// NoNodeListens reports whether an error from HTTPError means that no node has that HTTP port.
func noNodeListens(err error) bool {
	f, ok := errors.AsType[*failure](err)
	return ok && slices.Contains([]*trouble{&noHTTPPort, &notHTTPPort, &hostUnknown, &notReached}, f.of)
}

// SelectToRead selects a node for a read-only command, and prints which node it selected.
func (c *cmdContext) selectToRead(ctx context.Context) error {
	err := c.selectNode(ctx, toRead)
	if err == nil {
		c.say("reading from %s", c.target)
	}
	return err
}
