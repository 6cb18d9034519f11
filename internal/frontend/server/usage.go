package server

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"
)

// ResourceUsage is the current usage and the limit of a resource.
type Fill struct{ Used, Limit uint64 }

// Usage describes the resource usage of a [Server]. Work that exceeds a limit waits or is rejected.
type Fills struct {
	Connections Fill // client connections
	Handshakes  Fill // TLS handshakes in progress
	Buffers     Fill // bytes of partially received frames and unread responses
	Commands    Fill // bytes of commands in flight
	KeepAlives  Fill // keepalives waiting to be sent to the leader
}

// Usage returns the current resource usage.
func (s *Server) Fills() Fills {
	usage := func(used, limit int64) Fill { return Fill{Used: uint64(max(used, 0)), Limit: uint64(limit)} }
	s.keepAlives.mu.Lock()
	keepAlives := len(s.keepAlives.pending)
	s.keepAlives.mu.Unlock()
	return Fills{
		Connections: usage(int64(s.admission.Clients()), int64(s.opts.Limits.Connections)),
		Handshakes:  usage(int64(len(s.handshakes)), int64(cap(s.handshakes))),
		Buffers:     usage(s.buffers.Usage()),
		Commands:    usage(s.pendingBytes.Load(), int64(s.opts.Limits.PendingBytes)),
		KeepAlives:  usage(int64(keepAlives), maxPendingKeepAlives),
	}
}

// TopHosts returns up to limit hosts with the most client connections, and the number of
// connections from each.
func (s *Server) Hosts(limit int) (hosts []string, connections []int) {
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
