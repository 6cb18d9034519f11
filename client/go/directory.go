package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"hash/maphash"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// failurePenalty is how long a failed address stays at the end of the dialing order.
const failurePenalty = 30 * time.Second

// A directory tracks the cluster's ID and node addresses, and opens links to the nodes. It is safe
// for concurrent use.
type directory struct {
	endpoints     []string // from Config.Endpoints
	dial          func(ctx context.Context, address string) (net.Conn, error)
	resolver      *resolver // nil if Config.Dial resolves the names
	creds         *credentialStore
	loopbackOnly  bool // see isLoopbackOnly
	onUnreachable func(elapsed time.Duration, err error)
	outageReports *callQueue // calls of onUnreachable
	prefer        Preference
	seed          maphash.Seed // determines this client's ranking of the nodes
	tasks         *taskGroup
	received      atomic.Bool               // a message has arrived since the last failed search
	diskStall     atomic.Pointer[diskStall] // latest report; nil if there was none

	mu          sync.Mutex // guards the fields below
	cluster     wire.ID    // zero until the first handshake
	incarnation wire.ID
	nodes       []wire.Node
	leader      uint64
	failedAt    map[string]time.Time // time of each address's last failure
	links       map[*link]struct{}   // open links that completed the handshake
	hadLeader   bool                 // the current cluster has reported a leader
	outage      outage

	// confirmedNodes is the latest node list that included a leader. A list without a leader may be
	// outdated, for example if it comes from a removed node, so the client also keeps using these
	// addresses.
	confirmedNodes []wire.Node
}

func newDirectory(
	cfg *Config,
	creds *credentialStore,
	tasks *taskGroup,
	log *queuedLogger,
	spawn func(func(context.Context)) bool,
) *directory {
	d := &directory{
		endpoints: slices.Clone(cfg.Endpoints), dial: cfg.Dial, creds: creds, onUnreachable: unreachableHandler(cfg),
		prefer: cfg.Prefer, seed: maphash.MakeSeed(), failedAt: make(map[string]time.Time),
		links: make(map[*link]struct{}), tasks: tasks,
		outageReports: log.newQueue(tasks, "outage reports", maxQueuedReports),
	}
	if d.dial == nil {
		d.resolver = &resolver{spawn: spawn, lookup: net.DefaultResolver.LookupHost}
		d.dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	return d
}

// clusterIDs returns the cluster ID and incarnation that nodes must have. They are zero if any
// cluster is acceptable. The incarnation is a random ID that changes when the cluster is restored.
func (d *directory) clusterIDs() (cluster, incarnation wire.ID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cluster, d.incarnation
}

// replaceableLocked reports whether the client may switch to another cluster that has a leader.
// This is allowed only if the current cluster has never reported a leader. The caller must hold
// d.mu.
//
// Without this rule, a single node left over from before a restore could keep new clients away from
// the live cluster. A cluster that has merely lost its leader is not replaceable. It may recover,
// and the two clusters could then grant the same lock.
func (d *directory) replaceableLocked() bool { return d.cluster != (wire.ID{}) && !d.hadLeader }

// isReplaceable is like replaceableLocked but acquires d.mu.
func (d *directory) isReplaceable() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.replaceableLocked()
}

// helloIDs returns the cluster ID and incarnation to send in a Hello message. They are zero if
// another cluster is acceptable.
func (d *directory) helloIDs(mayReplace bool) (cluster, incarnation wire.ID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if mayReplace && d.replaceableLocked() {
		return wire.ID{}, wire.ID{}
	}
	return d.cluster, d.incarnation
}

// addLink validates the Welcome message of l and registers the link. If the client switches to
// another cluster as a result, addLink returns the links to the previous cluster. The caller must
// close them, because a session must never use both clusters.
func (d *directory) addLink(l *link, mayReplace bool) (outdated []*link, err error) {
	w := l.welcome
	if w.Version < wire.MinVersion || w.Version > wire.MaxVersion {
		text := fmt.Sprintf("node uses protocol version %d, client supports %d to %d", w.Version, wire.MinVersion,
			wire.MaxVersion)
		return nil, goodbyeError(&wire.Goodbye{Code: wire.VersionMismatch, Text: text}, l.endpoint)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if w.Cluster == d.cluster && d.incarnation == (wire.ID{}) {
		d.incarnation = w.Incarnation // the previous node had not received the incarnation yet
	}
	if cluster, incarnation := d.cluster, d.incarnation; w.Cluster != cluster || w.Incarnation != incarnation {
		if cluster != (wire.ID{}) && (!mayReplace || w.Leader == 0 || !d.replaceableLocked()) {
			text := fmt.Sprintf("cluster %v, incarnation %v", w.Cluster, w.Incarnation)
			return nil, goodbyeError(&wire.Goodbye{Code: wire.WrongCluster, Text: text}, l.endpoint)
		}
		outdated = slices.Collect(maps.Keys(d.links))
		clear(d.links)
		d.confirmedNodes = nil
		d.cluster = w.Cluster
		d.incarnation = w.Incarnation
		d.hadLeader = false
	}
	d.links[l] = struct{}{}
	d.markReceived()
	d.setNodes(w.Nodes, w.Leader)
	return outdated, nil
}

// removeLink unregisters a closed link.
func (d *directory) removeLink(l *link) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.links, l)
}

// updateNodes records a Nodes message, unless the link belongs to a cluster that was replaced.
func (d *directory) updateNodes(l *link, n *wire.Nodes) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, open := d.links[l]; open && l.welcome.Cluster == d.cluster {
		d.setNodes(n.Nodes, n.Leader)
	}
}

// setNodes records the members and the leader. The caller must hold d.mu.
func (d *directory) setNodes(nodes []wire.Node, leader uint64) {
	d.nodes, d.leader = nodes, leader
	d.hadLeader = d.hadLeader || leader != 0
	if leader != 0 {
		d.confirmedNodes = nodes
	}
}

// forgetCluster discards the cluster's identity and members, so that the client accepts any
// cluster. Existing sessions are unknown to a new cluster and will be lost.
func (d *directory) forgetCluster() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cluster = wire.ID{}
	d.incarnation = wire.ID{}
	d.nodes = nil
	d.leader = 0
	d.confirmedNodes = nil
}

// members returns the known nodes and the ID of the leader.
func (d *directory) members() (nodes []wire.Node, leader uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.nodes), d.leader
}

// rankedAddresses returns all known addresses, omitting the node with ID avoid. Preferred nodes are
// first and addresses that failed recently are last. The rest are shuffled to spread out the
// clients of a failed node.
func (d *directory) rankedAddresses(avoid uint64) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.failedAt, func(_ string, t time.Time) bool { return time.Since(t) >= failurePenalty })
	addresses := slices.Clone(d.endpoints)
	for _, n := range slices.Concat(d.confirmedNodes, d.nodes) {
		// The only listed node remains a candidate. Its handshake shows whether it is the cluster.
		if n.ID == avoid && len(d.nodes) > 1 {
			addresses = slices.DeleteFunc(addresses, func(a string) bool { return a == n.Address })
			continue
		}
		if n.Address == "" {
			continue
		}
		if !slices.Contains(addresses, n.Address) {
			addresses = append(addresses, n.Address)
		}
	}
	rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	rank := make(map[string]int) // negative for preferred nodes, 0 for the rest
	preferred := d.preferredLocked()
	for i, n := range preferred {
		rank[n.Address] = i - len(preferred)
	}
	slices.SortStableFunc(addresses, func(a, b string) int {
		return cmp.Or(d.failedAt[a].Compare(d.failedAt[b]), rank[a]-rank[b])
	})
	return addresses
}

// recordResult marks address as failed if err is not nil, and clears the mark otherwise.
func (d *directory) recordResult(address string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil {
		delete(d.failedAt, address)
	} else {
		d.failedAt[address] = time.Now()
	}
}

// isSingleNode reports whether the cluster has only one node. A node that is cut off from the
// others may list only itself too, but it is not the leader.
func (d *directory) isSingleNode() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.nodes) == 1 && d.nodes[0].ID == d.leader
}

// failedRecently reports whether address has failed within failurePenalty.
func (d *directory) failedRecently(address string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.failedRecentlyLocked(address)
}

// failedRecentlyLocked is like failedRecently, but the caller must hold d.mu.
func (d *directory) failedRecentlyLocked(address string) bool {
	return time.Since(d.failedAt[address]) < failurePenalty
}

// handshakeTLS performs a client TLS handshake on raw.
func handshakeTLS(ctx context.Context, raw net.Conn, cfg *tls.Config, endpoint string) (net.Conn, error) {
	if cfg.ServerName == "" && !cfg.InsecureSkipVerify {
		host, _, err := net.SplitHostPort(endpoint)
		if err != nil {
			return nil, err
		}
		cfg = cfg.Clone()
		cfg.ServerName = host
	}
	conn := tls.Client(raw, cfg)
	if err := conn.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	return conn, nil
}

// backoff sleeps before a retry, using exponential backoff with full jitter.
func backoff(ctx context.Context, attempt int, initial, maximum time.Duration) {
	limit := min(initial<<min(attempt, 16), maximum)
	sleep(ctx, time.Duration(rand.Int64N(int64(limit)))+time.Millisecond)
}

// sleep blocks until d has elapsed or ctx is canceled.
func sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
