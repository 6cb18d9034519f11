package server

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"
)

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
	s.keepAlives.mu.Lock()
	keepAlives := len(s.keepAlives.pending)
	s.keepAlives.mu.Unlock()
	return Usage{
		Connections: usage(int64(s.admission.ClientConnections()), int64(s.opts.Limits.Connections)),
		Handshakes:  usage(int64(len(s.handshakes)), int64(cap(s.handshakes))),
		Buffers:     usage(s.buffers.Usage()),
		Commands:    usage(s.pendingBytes.Load(), int64(s.opts.Limits.PendingBytes)),
		KeepAlives:  usage(int64(keepAlives), maxPendingKeepAlives),
	}
}

// TopHosts returns up to limit hosts with the most client connections, and the number of
// connections from each.
func (s *Server) TopHosts(limit int) (hosts []string, connections []int) {
	s.mu.Lock()
	clients := slices.Collect(maps.Keys(s.clients))
	s.mu.Unlock()
	counts := make(map[string]int)
	for _, c := range clients {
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
