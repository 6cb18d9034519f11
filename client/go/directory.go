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
	"time"

	"github.com/lockd/lockd/internal/protocol/wire"
)

// grudge is for how long an address that did not answer is tried after all others.
const grudge = 30 * time.Second

// directory knows where the cluster can be reached, and connects to it. It is safe for concurrent use.
type directory struct {
	endpoints  []string // of the configuration
	dial       func(ctx context.Context, address string) (net.Conn, error)
	tls        *tls.Config
	credential []byte
	prefer     Preference
	seed       maphash.Seed   // of this client's order of the nodes
	attempts   sync.WaitGroup // goroutines that connect

	mu          sync.Mutex // guards all below
	cluster     wire.ID    // zero: not known yet
	incarnation wire.ID
	nodes       []wire.Node
	leader      uint64
	failed      map[string]time.Time // when an address did not answer
	links       map[*link]struct{}   // welcomed and not closed
	hadLeader   bool                 // the current cluster has reported a leader

	// confirmed is the latest list of nodes that came with a leader. Its addresses stay in use after
	// a list without one, which may be the outdated list of a removed node.
	confirmed []wire.Node
}

func newDirectory(cfg *Config) *directory {
	d := &directory{
		endpoints: slices.Clone(cfg.Endpoints), dial: cfg.Dial, tls: cfg.TLS, credential: cfg.Credential,
		prefer: cfg.Prefer, seed: maphash.MakeSeed(), failed: make(map[string]time.Time),
		links: make(map[*link]struct{}),
	}
	if d.dial == nil {
		d.dial = func(ctx context.Context, address string) (net.Conn, error) {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
	}
	return d
}

// identity returns the cluster and incarnation that the nodes are to belong to, zero if any may do.
func (d *directory) identity() (cluster, incarnation wire.ID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.cluster, d.incarnation
}

// replaceable reports whether a cluster with a leader may replace the current one, which has never
// reported a leader. The caller holds mu.
//
// Otherwise one node from before a restore would keep new clients from the live cluster. An outage
// never makes a cluster replaceable, because it may return with locks that the other one grants
// too.
func (d *directory) replaceable() bool { return d.cluster != (wire.ID{}) && !d.hadLeader }

// isReplaceable is replaceable for a caller that does not hold mu.
func (d *directory) isReplaceable() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.replaceable()
}

// helloIDs returns the cluster and incarnation for a Hello. They are zero if another cluster is
// acceptable.
func (d *directory) helloIDs(mayReplace bool) (cluster, incarnation wire.ID) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if mayReplace && d.replaceable() {
		return wire.ID{}, wire.ID{}
	}
	return d.cluster, d.incarnation
}

// welcomed checks and records the Welcome of a link. If it selects another cluster, welcomed
// returns the links to the previous one. The caller closes them: a session must never use both.
func (d *directory) welcomed(l *link, mayReplace bool) (outdated []*link, err error) {
	w := l.welcome
	if w.Version < wire.VersionMin || w.Version > wire.VersionMax {
		text := fmt.Sprintf("it speaks version %d, this client %d to %d", w.Version, wire.VersionMin, wire.VersionMax)
		return nil, refusal(&wire.Goodbye{Code: wire.VersionMismatch, Text: text}, l.endpoint)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if w.Cluster == d.cluster && d.incarnation == (wire.ID{}) {
		d.incarnation = w.Incarnation // the previous node had not received it yet
	}
	if cluster, incarnation := d.cluster, d.incarnation; w.Cluster != cluster || w.Incarnation != incarnation {
		if cluster != (wire.ID{}) && (!mayReplace || w.Leader == 0 || !d.replaceable()) {
			text := fmt.Sprintf("cluster %v, incarnation %v", w.Cluster, w.Incarnation)
			return nil, refusal(&wire.Goodbye{Code: wire.WrongCluster, Text: text}, l.endpoint)
		}
		outdated = slices.Collect(maps.Keys(d.links))
		clear(d.links)
		d.confirmed = nil
		d.cluster, d.incarnation, d.hadLeader = w.Cluster, w.Incarnation, false
	}
	d.links[l] = struct{}{}
	d.setNodes(w.Nodes, w.Leader)
	return outdated, nil
}

// closed removes a link from the open ones.
func (d *directory) closed(l *link) {
	d.mu.Lock()
	defer d.mu.Unlock()
	delete(d.links, l)
}

// told records a Nodes message, unless the link belongs to a cluster that was replaced.
func (d *directory) told(l *link, n *wire.Nodes) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if _, open := d.links[l]; open && l.welcome.Cluster == d.cluster {
		d.setNodes(n.Nodes, n.Leader)
	}
}

// setNodes records the members and the leader. The caller holds mu.
func (d *directory) setNodes(nodes []wire.Node, leader uint64) {
	d.nodes, d.leader = nodes, leader
	d.hadLeader = d.hadLeader || leader != 0
	if leader != 0 {
		d.confirmed = nodes
	}
}

// forget lets any cluster do. What is known of the present one is not, in another: there every session has ended.
func (d *directory) forget() {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.cluster, d.incarnation, d.nodes, d.leader = wire.ID{}, wire.ID{}, nil, 0
	d.confirmed = nil
}

// list returns the nodes, and who leads.
func (d *directory) list() (nodes []wire.Node, leader uint64) {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.Clone(d.nodes), d.leader
}

// order returns every address that is known, but that of the node to avoid: those of preferred nodes first, those that did not answer
// of late last, and else at random, so that the clients of a node that died spread.
func (d *directory) order(avoid uint64) []string {
	d.mu.Lock()
	defer d.mu.Unlock()
	maps.DeleteFunc(d.failed, func(_ string, at time.Time) bool { return time.Since(at) >= grudge })
	all := slices.Clone(d.endpoints)
	for _, n := range slices.Concat(d.confirmed, d.nodes) {
		if n.ID == avoid && len(d.nodes) > 1 {
			all = slices.DeleteFunc(all, func(a string) bool { return a == n.Address })
			continue
		}
		if n.Address == "" {
			continue
		}
		if !slices.Contains(all, n.Address) {
			all = append(all, n.Address)
		}
	}
	rand.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	place := make(map[string]int) // from -len(preferred) for the best up to 0 for others
	preferred := d.preferred()
	for i, n := range preferred {
		place[n.Address] = i - len(preferred)
	}
	slices.SortStableFunc(all, func(a, b string) int {
		return cmp.Or(d.failed[a].Compare(d.failed[b]), place[a]-place[b])
	})
	return all
}

// outcome notes whether an address answered.
func (d *directory) outcome(address string, err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if err == nil {
		delete(d.failed, address)
	} else {
		d.failed[address] = time.Now()
	}
}

// alone reports whether the cluster has but one node.
func (d *directory) alone() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return len(d.nodes) <= 1
}

// held reports whether an address did not answer of late.
func (d *directory) held(address string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.silent(address)
}

// silent is held for a caller that holds mu.
func (d *directory) silent(address string) bool { return time.Since(d.failed[address]) < grudge }

// secured speaks TLS.
func secured(ctx context.Context, raw net.Conn, cfg *tls.Config, endpoint string) (net.Conn, error) {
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

// pause waits before the next attempt: full jitter up to a bound that doubles with each.
func pause(ctx context.Context, attempt int, first, most time.Duration) {
	bound := min(first<<min(attempt, 16), most)
	sleep(ctx, time.Duration(rand.Int64N(int64(bound)))+time.Millisecond)
}

// sleep waits for d or the end of ctx.
func sleep(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
	}
}
