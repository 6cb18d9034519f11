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
	// callerTimeout is how long a caller is remembered. A member redials at least once per second.
	callerTimeout = 5 * time.Second
	// maxCallers and maxSeeds limit the addresses that a Finder records.
	maxCallers = 16
	maxSeeds   = 256
)

// A Finder looks for running clusters at the Raft ports of other nodes. It takes their addresses
// from the initial cluster list, the seeds, gossip, and callers: nodes that have connected because
// their cluster expects a member at this node's address.
//
// A Finder is safe for concurrent use.
type Finder struct {
	wanted nodestore.Wanted
	gossip *membership.Gossip // nil without gossip

	mu      sync.Mutex // guards the fields below
	seeds   []membership.Seed
	leader  string            // Raft address of the leader whose cluster this node has joined
	callers map[string]caller // by Raft address
}

// caller is the latest connection attempt of a node that expected another node at this address.
type caller struct {
	cluster [16]byte
	at      time.Time
}

// NewFinder returns a Finder for a node with the given configuration. gossip may be nil.
func NewFinder(w nodestore.Wanted, gossip *membership.Gossip) *Finder {
	return &Finder{wanted: w, gossip: gossip, callers: map[string]caller{}}
}

// AddSeed adds a seed, which may name a gossip port or a Raft port.
func (f *Finder) AddSeed(s membership.Seed) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.seeds) < maxSeeds && !slices.Contains(f.seeds, s) {
		f.seeds = append(f.seeds, s)
	}
}

// setLeader keeps the address of a leader. The leader stops calling when it removes this node's
// predecessor, and it may have been found only as a caller.
func (f *Finder) setLeader(address string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.leader = address
}

// recordCaller implements tcp.Events.Expected.
func (f *Finder) recordCaller(from tcp.Asker) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if _, known := f.callers[from.Address]; known || len(f.callers) < maxCallers {
		f.callers[from.Address] = caller{from.Cluster, time.Now()}
	}
}

// recentCallers returns the callers that have not timed out.
func (f *Finder) recentCallers() map[string]caller {
	f.mu.Lock()
	defer f.mu.Unlock()
	maps.DeleteFunc(f.callers, func(_ string, c caller) bool { return time.Since(c.at) > callerTimeout })
	return maps.Clone(f.callers)
}

// candidates returns the addresses that should be Raft ports of other nodes, and the addresses of
// seeds that may be either Raft ports or gossip ports.
func (f *Finder) candidates(ctx context.Context) (addresses, ambiguous []string) {
	f.mu.Lock()
	seeds, addresses := slices.Clone(f.seeds), []string{f.leader}
	f.mu.Unlock()
	for _, m := range f.wanted.Members {
		if m.Name != f.wanted.Name {
			addresses = append(addresses, m.Raft)
		}
	}
	if f.gossip == nil {
		return addresses, nil
	}
	if !f.gossip.Asked() {
		seeds = nil // The first gossip attempt shows which seeds are gossip ports.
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
				ambiguous = append(ambiguous, a.String())
			}
		}
	}
	return addresses, ambiguous
}

// A sighting is the result of probing one Raft address.
type sighting struct {
	address string
	err     error // The other fields are valid only if err is nil.
	tcp.Identity
	detail peers.Detail
	// location is nil if the node is empty, is starting, or runs a release without Question.Locate.
	location *peers.Location
	// clock is nil if location is nil.
	clock *peers.Reading
}

func (s sighting) String() string { return fmt.Sprintf("%s at %s", s.detail.Name, s.address) }

// probe returns the state of the node at address.
func probe(ctx context.Context, t *tcp.Transport, address string) sighting {
	ctx, cancel := context.WithTimeout(ctx, peers.AskTime)
	defer cancel()
	s := sighting{address: address}
	if s.Identity, s.err = t.Probe(ctx, address); s.err != nil {
		return s
	}
	if s.detail, s.err = peers.DecodeDetail(s.Status.Detail); s.err != nil {
		s.err = fmt.Errorf("the node at %s is starting: %w", address, s.err)
		return s
	}
	if !s.Status.Empty {
		reply, _ := peers.Ask(ctx, t, address, peers.Question{Locate: true}) // See sighting.location.
		s.location, s.clock = reply.Location, reply.Clock
	}
	return s
}

// A survey is a snapshot of the other nodes that this node can reach.
type survey struct {
	byAddress map[string]sighting
	// members are the nodes that belong to a cluster with this node's cluster name, and restored
	// are the nodes that are about to create one from a backup. Both are sorted by address.
	members, restored []sighting
	// unreachableCaller is the address of a caller that does not respond, or empty.
	unreachableCaller string
	// complete reports whether the survey started late enough to include every caller and seed.
	complete bool
}

// survey probes all candidates and callers.
func (f *Finder) survey(ctx context.Context, t *tcp.Transport, self raft.PeerID) survey {
	callers := slices.Sorted(maps.Keys(f.recentCallers()))
	addresses, ambiguous := f.candidates(ctx)
	s := f.surveyAt(ctx, t, self, slices.Concat(addresses, ambiguous, callers))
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
func (f *Finder) surveyAt(ctx context.Context, t *tcp.Transport, self raft.PeerID, addresses []string) survey {
	s := survey{byAddress: map[string]sighting{}}
	for range 2 {
		slices.Sort(addresses)
		addresses = slices.DeleteFunc(slices.Compact(addresses), func(address string) bool {
			_, probed := s.byAddress[address]
			return probed || address == ""
		})
		found := make([]sighting, len(addresses))
		var probes sync.WaitGroup
		for i, address := range addresses {
			probes.Go(func() { found[i] = probe(ctx, t, address) })
		}
		probes.Wait()
		addresses = nil
		for _, node := range found {
			s.byAddress[node.address] = node
			if node.location != nil {
				addresses = append(addresses, node.location.Leader)
			}
		}
	}
	for _, address := range slices.Sorted(maps.Keys(s.byAddress)) {
		switch node := s.byAddress[address]; {
		case node.err != nil || node.ID == self:
		case node.location != nil && node.location.ClusterName != f.wanted.ClusterName:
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
func (f *Finder) findConflict(ctx context.Context, t *tcp.Transport, self raft.PeerID, cluster [16]byte) error {
	var addresses []string
	for address, c := range f.recentCallers() {
		if c.cluster != cluster {
			addresses = append(addresses, address)
		}
	}
	found := f.surveyAt(ctx, t, self, addresses).byAddress
	for _, address := range slices.Sorted(maps.Keys(found)) {
		if node := found[address]; node.location != nil && node.location.Leads && node.Cluster != cluster {
			return fmt.Errorf("cluster %x (%q), led by %v, expects a member at this node's Raft address",
				node.Cluster, node.location.ClusterName, node)
		}
	}
	return nil
}

// leaders returns one leader for each cluster that has one.
func (s survey) leaders() (leaders []sighting) {
	for _, node := range s.members {
		known := slices.ContainsFunc(leaders, func(l sighting) bool { return l.Cluster == node.Cluster })
		if node.location != nil && node.location.Leads && !known {
			leaders = append(leaders, node)
		}
	}
	return leaders
}

// hasOldLeader reports whether a member follows a leader whose release cannot be located.
func (s survey) hasOldLeader() bool {
	return len(s.leaders()) == 0 && slices.ContainsFunc(s.members, func(node sighting) bool {
		if node.location == nil {
			return false
		}
		leader, probed := s.byAddress[node.location.Leader]
		return probed && leader.err == nil && leader.Cluster == node.Cluster && leader.location == nil
	})
}

// hasMember reports whether a node of the given cluster lists id as a member.
func (s survey) hasMember(cluster [16]byte, id raft.PeerID) bool {
	return slices.ContainsFunc(s.members, func(node sighting) bool {
		return node.Cluster == cluster && (slices.Contains(node.detail.Voters, id) ||
			node.location != nil && slices.Contains(node.location.Members, id))
	})
}

// errOtherCluster is wrapped by the error of checkVacant if a cluster exists.
var errOtherCluster = errors.New("found another cluster")

// checkVacant returns an error if the survey found a cluster, or a node that it cannot check.
func (s survey) checkVacant() error {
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
