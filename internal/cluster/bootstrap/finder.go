package bootstrap

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

const (
	// callerTimeout is how long a caller's address is retained. A member redials at least once per
	// second.
	callerTimeout = 5 * time.Second
	// maxCallers and maxSeeds limit the addresses that a Finder records.
	maxCallers = 16
	maxSeeds   = 256
)

// A Finder searches for running clusters by probing the Raft ports of other nodes. It takes their
// addresses from the initial cluster list, the seeds, gossip and callers. A caller is a node that
// connected to this one because its cluster expects a member at this node's address.
//
// A Finder is safe for concurrent use.
type Finder struct {
	config nodestore.IdentityConfig
	gossip *membership.Gossip // nil if gossip is disabled

	mu      sync.Mutex // guards the fields below
	seeds   []membership.Seed
	leader  string            // Raft address of the leader whose cluster this node has joined
	callers map[string]caller // by Raft address
}

// caller is the latest connection attempt of a node that expected another node at this address.
type caller struct {
	cluster  [16]byte
	lastSeen time.Time
}

// NewFinder returns a Finder for a node with the given configuration. gossip may be nil.
func NewFinder(config nodestore.IdentityConfig, gossip *membership.Gossip) *Finder {
	return &Finder{config: config, gossip: gossip, callers: map[string]caller{}}
}

// AddSeed adds a seed, which may name a gossip port or a Raft port.
func (b *Finder) AddSeed(s membership.Seed) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.seeds) < maxSeeds && !slices.Contains(b.seeds, s) {
		b.seeds = append(b.seeds, s)
	}
}

// setLeader records the leader's address. The leader may have been found only as a caller, and it
// stops calling once it removes this node's predecessor.
func (b *Finder) setLeader(address string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.leader = address
}

// recordCaller implements tcp.Events.Expected.
func (b *Finder) recordCaller(from tcp.Caller) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if _, ok := b.callers[from.Address]; ok || len(b.callers) < maxCallers {
		b.callers[from.Address] = caller{from.Cluster, time.Now()}
	}
}

// recentCallers returns the callers that have not timed out.
func (b *Finder) recentCallers() map[string]caller {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.callers, func(_ string, c caller) bool { return time.Since(c.lastSeen) > callerTimeout })
	return maps.Clone(b.callers)
}

// candidates returns the addresses that should be Raft ports of other nodes, and the addresses of
// seeds that may be either Raft ports or gossip ports.
func (b *Finder) candidates(ctx context.Context) (addresses, ambiguous []string) {
	b.mu.Lock()
	seeds, addresses := slices.Clone(b.seeds), []string{b.leader}
	b.mu.Unlock()
	for _, m := range b.config.Members {
		if m.Name != b.config.Name {
			addresses = append(addresses, m.Raft)
		}
	}
	if b.gossip == nil {
		return addresses, nil
	}
	if !b.gossip.SeedsTried() {
		seeds = nil // The first gossip attempt shows which seeds are gossip ports.
	}
	gossipPorts := map[netip.AddrPort]bool{b.gossip.Address(): true}
	for _, m := range b.gossip.Members() {
		if m.Status == membership.Alive {
			gossipPorts[m.Address] = true
			addresses = append(addresses, m.Raft)
		}
	}
	for _, s := range seeds {
		resolved, _ := s.Resolve(ctx) // Gossip logs the error.
		for _, a := range resolved {
			switch {
			case gossipPorts[a] || b.gossip.Responded(a):
			case a.Port() == membership.DefaultPort:
				addresses = append(addresses, netip.AddrPortFrom(a.Addr(), membership.DefaultRaftPort).String())
			default:
				ambiguous = append(ambiguous, a.String())
			}
		}
	}
	return addresses, ambiguous
}

// A probeResult is the result of probing one Raft address.
type probeResult struct {
	address string
	err     error // The other fields are valid only if err is nil.
	tcp.Identity
	detail peers.Detail
	// location is nil if the node is empty, is starting, or runs a release without Request.Locate.
	location *peers.Location
	// info is nil if location is nil.
	info *peers.NodeInfo
}

func (s probeResult) String() string { return fmt.Sprintf("%s at %s", s.detail.Name, s.address) }

// probe returns the state of the node at address.
func probe(ctx context.Context, t *tcp.Transport, address string) probeResult {
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
	defer cancel()
	s := probeResult{address: address}
	if s.Identity, s.err = t.Probe(ctx, address); s.err != nil {
		return s
	}
	if s.detail, s.err = peers.DecodeDetail(s.Status.Detail); s.err != nil {
		s.err = fmt.Errorf("the node at %s is starting: %w", address, s.err)
		return s
	}
	if !s.Status.Empty {
		// On error, location stays nil.
		resp, _ := peers.Call(ctx, t, address, peers.Request{Locate: true})
		s.location, s.info = resp.Location, resp.Info
	}
	return s
}

// A survey is a snapshot of the other nodes that this node can reach.
type survey struct {
	byAddress map[string]probeResult
	// members are the nodes that belong to a cluster with this node's cluster name, and restored
	// are the nodes that are about to create one from a backup. Both are sorted by address.
	members, restored []probeResult
	// unreachableCaller is the address of a caller that does not respond, or empty.
	unreachableCaller string
	// complete reports whether the survey started late enough to include every caller and seed.
	complete bool
}

// survey probes all candidates and callers.
func (b *Finder) survey(ctx context.Context, t *tcp.Transport, self raft.PeerID) survey {
	callers := slices.Sorted(maps.Keys(b.recentCallers()))
	addresses, ambiguous := b.candidates(ctx)
	s := b.surveyAt(ctx, t, self, slices.Concat(addresses, ambiguous, callers))
	for _, address := range ambiguous {
		// A gossip port closes the connection during a TLS handshake.
		mismatch, ok := errors.AsType[*tcp.TLSError](s.byAddress[address].err)
		if ok && mismatch.Closed() && !slices.Contains(addresses, address) && !slices.Contains(callers, address) {
			delete(s.byAddress, address)
		}
	}
	for _, address := range callers {
		if s.byAddress[address].err != nil {
			s.unreachableCaller = address
		}
	}
	return s
}

// surveyAt probes the addresses concurrently, and then the leaders that the responses name.
func (b *Finder) surveyAt(ctx context.Context, t *tcp.Transport, self raft.PeerID, addresses []string) survey {
	s := survey{byAddress: map[string]probeResult{}}
	for range 2 {
		slices.Sort(addresses)
		addresses = slices.DeleteFunc(slices.Compact(addresses), func(address string) bool {
			_, probed := s.byAddress[address]
			return probed || address == ""
		})
		results := make([]probeResult, len(addresses))
		var wg sync.WaitGroup
		for i, address := range addresses {
			wg.Go(func() { results[i] = probe(ctx, t, address) })
		}
		wg.Wait()
		addresses = nil
		for _, node := range results {
			s.byAddress[node.address] = node
			if node.location != nil {
				addresses = append(addresses, node.location.Leader)
			}
		}
	}
	for _, address := range slices.Sorted(maps.Keys(s.byAddress)) {
		switch node := s.byAddress[address]; {
		case node.err != nil || node.ID == self:
		case node.location != nil && node.location.ClusterName != b.config.ClusterName:
		case !node.Status.Empty:
			s.members = append(s.members, node)
		case node.detail.Restored:
			s.restored = append(s.restored, node)
		}
	}
	return s
}

// findConflict returns an error if a caller belongs to a cluster that has a leader and is not the
// given one. A cluster without a leader grants nothing, so a stray node is no conflict.
//
// The cluster name is ignored, because a node that has lost its configuration has lost that too.
func (b *Finder) findConflict(ctx context.Context, t *tcp.Transport, self raft.PeerID, cluster [16]byte) error {
	var addresses []string
	for address, c := range b.recentCallers() {
		if c.cluster != cluster {
			addresses = append(addresses, address)
		}
	}
	results := b.surveyAt(ctx, t, self, addresses).byAddress
	for _, address := range slices.Sorted(maps.Keys(results)) {
		if node := results[address]; node.location != nil && node.location.IsLeader && node.Cluster != cluster {
			return fmt.Errorf("cluster %x (%q), led by %v, expects a member at this node's Raft address",
				node.Cluster, node.location.ClusterName, node)
		}
	}
	return nil
}

// leaders returns one leader for each cluster that has one.
func (s survey) leaders() (leaders []probeResult) {
	for _, node := range s.members {
		seen := slices.ContainsFunc(leaders, func(l probeResult) bool { return l.Cluster == node.Cluster })
		if node.location != nil && node.location.IsLeader && !seen {
			leaders = append(leaders, node)
		}
	}
	return leaders
}

// hasLegacyLeader reports whether a member follows a leader whose release does not support
// Request.Locate.
func (s survey) hasLegacyLeader() bool {
	return len(s.leaders()) == 0 && slices.ContainsFunc(s.members, func(node probeResult) bool {
		if node.location == nil {
			return false
		}
		leader, probed := s.byAddress[node.location.Leader]
		return probed && leader.err == nil && leader.Cluster == node.Cluster && leader.location == nil
	})
}

// hasMember reports whether a node of the given cluster lists id as a member.
func (s survey) hasMember(cluster [16]byte, id raft.PeerID) bool {
	return slices.ContainsFunc(s.members, func(node probeResult) bool {
		return node.Cluster == cluster && (slices.Contains(node.detail.Voters, id) ||
			node.location != nil && slices.Contains(node.location.Members, id))
	})
}

// errOtherCluster is wrapped by the error of checkNoCluster if a cluster exists.
var errOtherCluster = errors.New("found another cluster")

// checkNoCluster returns an error if the survey found a cluster, or a node that it could not check.
func (s survey) checkNoCluster() error {
	switch {
	case len(s.members) > 0:
		return fmt.Errorf("%w: %v belongs to cluster %x", errOtherCluster, s.members[0], s.members[0].Cluster)
	case len(s.restored) > 0:
		return fmt.Errorf("%w: %v was restored and is about to create one", errOtherCluster, s.restored[0])
	case s.unreachableCaller != "":
		return fmt.Errorf("%w: the node at %s expects a member at this node's Raft address",
			errOtherCluster, s.unreachableCaller)
	}
	for _, address := range slices.Sorted(maps.Keys(s.byAddress)) {
		if mismatch, ok := errors.AsType[*tcp.TLSError](s.byAddress[address].err); ok {
			return fmt.Errorf("cannot check whether the node at %s belongs to a cluster: %w", address, mismatch)
		}
	}
	return nil
}
