package server

import (
	"cmp"
	"context"
	"maps"
	"net"
	"slices"
	"strings"

	"github.com/lockd/lockd/internal/frontend/server/lockhistory"
	"github.com/lockd/lockd/internal/frontend/server/policy"
	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
)

// HasClients reports whether any client is connected. It acquires no mutex.
func (s *Server) HasClients() bool { return s.clients.hasClients.Load() }

// HasSubscribers reports whether any client receives the events of a session, a lease or a watch.
// It acquires no mutex.
func (s *Server) HasSubscribers() bool { return s.subscriptions.InUse() || s.watches.hub.Len() > 0 }

// IsOverloaded reports whether this node keeps delaying acquisitions.
func (s *Server) IsOverloaded() bool { return s.commands.IsOverloaded() }

// HasLinkFrom reports whether a member has a working link to this node.
func (s *Server) HasLinkFrom(id raft.PeerID) bool { return s.peers.HasLinkFrom(id) }

// ProbeLink returns an error if this node could not forward requests to the given member.
func (s *Server) ProbeLink(ctx context.Context, id raft.PeerID) error { return s.router.Probe(ctx, id) }

// LinkError returns the cause if this node cannot connect to the leader; see [link.Router.Err].
func (s *Server) LinkError() error { return s.router.Err() }

// AwaitLink waits until this node is the leader or has a link to it; see [link.Router.Await].
func (s *Server) AwaitLink(ctx context.Context) error { return s.router.Await(ctx) }

// AwaitStale blocks until no leader has confirmed this node's state for maxStaleness, or ctx is
// done. It returns the reason.
func (s *Server) AwaitStale(ctx context.Context) error { return s.watches.awaitStale(ctx) }

// History returns this node's history of locks.
func (s *Server) History() *lockhistory.Service { return s.history }

// Jobs returns this node's copy of the job table; see [reads.Service.Jobs].
func (s *Server) Jobs() []wire.Job { return s.reads.Jobs() }

// Leases returns the valid leases with an ID, without an access check; see [reads.Service.Leases].
func (s *Server) Leases(ctx context.Context, name string, id wire.ID) ([]locktable.Lease, error) {
	return s.reads.Leases(ctx, name, id)
}

// Identities returns the usage of every identity; see [policy.Policy.Identities].
func (s *Server) Identities() []policy.IdentityUsage { return s.policy.Identities() }

// ResourceUsage is the current usage and the limit of a resource.
type ResourceUsage struct{ Used, Limit uint64 }

// Usage describes the resource usage of a [Server]. Work that exceeds a limit waits or is rejected.
type Usage struct {
	Connections ResourceUsage // client connections
	Handshakes  ResourceUsage // TLS handshakes in progress
	Buffers     ResourceUsage // bytes of partially received frames and unread responses
	Commands    ResourceUsage // bytes of commands in flight
	KeepAlives  ResourceUsage // keepalives waiting to be sent to the leader
}

// Usage returns the current resource usage.
func (s *Server) Usage() Usage {
	usage := func(used, limit int64) ResourceUsage {
		return ResourceUsage{Used: uint64(max(used, 0)), Limit: uint64(limit)}
	}
	l := s.listener
	return Usage{
		Connections: usage(int64(l.admission.ClientConnections()), int64(l.opts.Limits.Connections)),
		Handshakes:  usage(int64(len(l.handshakes)), int64(cap(l.handshakes))),
		Buffers:     usage(l.buffers.Usage()),
		Commands:    usage(s.commands.PendingBytes()),
		KeepAlives:  usage(s.keepAlives.Pending()),
	}
}

// TopHosts returns up to limit hosts with the most client connections, and the number of
// connections from each.
func (s *Server) TopHosts(limit int) (hosts []string, connections []int) {
	counts := make(map[string]int)
	for _, c := range s.clients.list() {
		counts[addrHost(c.NetConn().RemoteAddr())]++
	}
	hosts = slices.SortedFunc(maps.Keys(counts), func(a, b string) int {
		return cmp.Or(cmp.Compare(counts[b], counts[a]), strings.Compare(a, b))
	})
	hosts = hosts[:min(len(hosts), limit)]
	for _, h := range hosts {
		connections = append(connections, counts[h])
	}
	return hosts, connections
}

func addrHost(a net.Addr) string {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr().Unmap().String()
	}
	host, _, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String()
	}
	return host
}
