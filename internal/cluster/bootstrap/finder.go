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
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/membership"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

const (
	// callerTimeout is how long the address of a caller (see Finder) is retained. A caller
	// reconnects at least once per second.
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
	called chan struct{}      // signals that a caller was recorded; capacity 1

	mu      sync.Mutex // guards the fields below
	seeds   []membership.Seed
	leader  string            // Raft address of the leader whose cluster this node has joined
	callers map[string]caller // by Raft address
}

// caller records the latest connection from a node that expected to reach a member of its cluster
// at this node's address.
type caller struct {
	cluster  [16]byte
	lastSeen time.Time
}

// NewFinder returns a Finder for a node with the given configuration. gossip may be nil.
func NewFinder(config nodestore.IdentityConfig, gossip *membership.Gossip) *Finder {
	return &Finder{config: config, gossip: gossip, called: make(chan struct{}, 1), callers: map[string]caller{}}
}

// AddSeed adds a seed, which may name a gossip port or a Raft port.
func (f *Finder) AddSeed(s membership.Seed) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.seeds) < maxSeeds && !slices.Contains(f.seeds, s) {
		f.seeds = append(f.seeds, s)
	}
}

// setLeader records the leader's address for later surveys. This node may have learned the address
// only because the leader connected to it. The leader stops connecting once it has removed the
// member that this node replaces, and the address would then be lost.
func (f *Finder) setLeader(address string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leader = address
}

// recordCaller implements tcp.Events.Misdirected.
func (f *Finder) recordCaller(from tcp.Caller) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, ok := f.callers[from.Address]; ok || len(f.callers) < maxCallers {
		f.callers[from.Address] = caller{from.Cluster, time.Now()}
	}
	sleep.Wake(f.called)
}

// HandleInvite handles [peers.Request.Invite] on a node that has no cluster. The next survey
// includes the sender.
func (f *Finder) HandleInvite(from tcp.Caller, clusterName string) {
	if clusterName == f.config.ClusterName {
		f.recordCaller(from)
	}
}

// recentCallers returns the callers that have not timed out.
func (f *Finder) recentCallers() map[string]caller {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.callers, func(_ string, c caller) bool { return time.Since(c.lastSeen) > callerTimeout })
	return maps.Clone(f.callers)
}

// candidates returns the addresses that should be Raft ports of other nodes, and the addresses of
// seeds that may be either Raft ports or gossip ports.
func (f *Finder) candidates(ctx context.Context) (addresses, ambiguousSeeds []string) {
	f.mu.Lock()
	seeds, addresses := slices.Clone(f.seeds), []string{f.leader}
	f.mu.Unlock()
	for _, m := range f.config.Members {
		if m.Name != f.config.Name {
			addresses = append(addresses, m.Raft)
		}
	}
	if f.gossip == nil {
		return addresses, nil
	}
	if !f.gossip.SeedsTried() {
		seeds = nil // Skip the seeds until gossip has found out which are gossip ports.
	}
	gossipPorts := map[netip.AddrPort]bool{f.gossip.Address(): true}
	for _, m := range f.gossip.Members() {
		if m.Status == membership.Alive {
			gossipPorts[m.Address] = true
			addresses = append(addresses, m.Raft)
		}
	}
	for _, s := range seeds {
		resolved, _ := s.Resolve(ctx) // Gossip logs the error.
		for _, a := range resolved {
			switch {
			case gossipPorts[a] || f.gossip.Responded(a):
			case a.Port() == membership.DefaultPort:
				addresses = append(addresses, netip.AddrPortFrom(a.Addr(), membership.DefaultRaftPort).String())
			default:
				ambiguousSeeds = append(ambiguousSeeds, a.String())
			}
		}
	}
	return addresses, ambiguousSeeds
}

// A probeResult is the result of probing one Raft address.
type probeResult struct {
	address string
	err     error // The other fields are valid only if err is nil.
	tcp.Identity
	detail peers.Detail
	// location is nil if the node has no cluster or is starting.
	location *peers.Location
	// info is nil if location is nil.
	info *peers.NodeInfo
}

func (r probeResult) String() string { return fmt.Sprintf("%s at %s", r.detail.Name, r.address) }

// probe returns the state of the node at address.
func probe(ctx context.Context, t *tcp.Transport, address string) probeResult {
	ctx, cancel := context.WithTimeout(ctx, peers.RequestTimeout)
	defer cancel()
	result := probeResult{address: address}
	result.Identity, result.err = t.Probe(ctx, address)
	if result.err != nil {
		return result
	}
	result.detail, result.err = peers.DecodeDetail(result.Status.Detail)
	if result.err != nil {
		result.err = fmt.Errorf("the node at %s is starting: %w", address, result.err)
		return result
	}
	if !result.Status.Empty {
		// On error, location stays nil.
		resp, _ := peers.Call(ctx, t, address, peers.Request{Locate: true})
		result.location, result.info = resp.Location, resp.Info
	}
	return result
}

// A survey is the result of probing all other nodes that this node can reach.
type survey struct {
	byAddress map[string]probeResult
	// members lists the nodes that belong to a cluster with this node's cluster name. restoredNodes
	// lists the nodes that are about to create a cluster from a backup. Both are sorted by address.
	members, restoredNodes []probeResult
	// unreachableCaller is the address of a caller that does not respond, or empty.
	unreachableCaller string
	// complete reports whether the survey started late enough to include every caller and seed.
	complete bool
}

// survey probes all candidates and callers.
func (f *Finder) survey(ctx context.Context, t *tcp.Transport, self raft.PeerID) survey {
	addresses, ambiguousSeeds := f.candidates(ctx)
	return f.surveyCandidates(ctx, t, self, addresses, ambiguousSeeds)
}

// surveyCandidates probes the callers and the given results of candidates.
func (f *Finder) surveyCandidates(
	ctx context.Context,
	t *tcp.Transport,
	self raft.PeerID,
	addresses, ambiguousSeeds []string,
) survey {
	callers := slices.Sorted(maps.Keys(f.recentCallers()))
	ambiguousSeeds = slices.DeleteFunc(ambiguousSeeds, func(address string) bool {
		return slices.Contains(addresses, address) || slices.Contains(callers, address)
	})
	// Ignore a seed that turns out to be a gossip port. Such a port closes the connection during a
	// TLS handshake, which would otherwise count as a TLS mismatch.
	var resumes []func()
	for _, address := range ambiguousSeeds {
		resumes = append(resumes, t.Mismatches().IgnoreClosed(address))
	}
	s := f.surveyAt(ctx, t, self, slices.Concat(addresses, ambiguousSeeds, callers))
	for i, address := range ambiguousSeeds {
		resumes[i]()
		if mismatch, ok := errors.AsType[*tcp.TLSError](s.byAddress[address].err); ok && mismatch.Closed() {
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
func (f *Finder) surveyAt(ctx context.Context, t *tcp.Transport, self raft.PeerID, addresses []string) survey {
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
		case node.location != nil && node.location.ClusterName != f.config.ClusterName:
		case !node.Status.Empty:
			s.members = append(s.members, node)
		case node.detail.Restored:
			s.restoredNodes = append(s.restoredNodes, node)
		}
	}
	return s
}

// findConflict returns an error if a caller belongs to a different cluster that has a leader. A
// cluster without a leader grants no locks, so its nodes are not a conflict.
//
// The cluster name is ignored, because a node that has lost its configuration has also lost its
// cluster name.
func (f *Finder) findConflict(ctx context.Context, t *tcp.Transport, self raft.PeerID, cluster [16]byte) error {
	var addresses []string
	for address, c := range f.recentCallers() {
		if c.cluster != cluster {
			addresses = append(addresses, address)
		}
	}
	results := f.surveyAt(ctx, t, self, addresses).byAddress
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

// hasMember reports whether a node of the given cluster lists id as a member.
func (s survey) hasMember(cluster [16]byte, id raft.PeerID) bool {
	return slices.ContainsFunc(s.members, func(node probeResult) bool {
		return node.Cluster == cluster && (slices.Contains(node.detail.Voters, id) ||
			(node.location != nil && slices.Contains(node.location.Members, id)))
	})
}

// errOtherCluster is wrapped by the error of checkNoCluster if a cluster exists.
var errOtherCluster = errors.New("found another cluster")

// checkNoCluster returns an error if the survey found a cluster, or a node that it could not check.
func (s survey) checkNoCluster() error {
	switch {
	case len(s.members) > 0:
		return fmt.Errorf("%w: %v belongs to cluster %x", errOtherCluster, s.members[0], s.members[0].Cluster)
	case len(s.restoredNodes) > 0:
		return fmt.Errorf("%w: %v was restored and is about to create one", errOtherCluster, s.restoredNodes[0])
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
