package server

import (
	"cmp"
	"maps"
	"net"
	"slices"
	"strings"
)

// Fill is how much there is of something, and how much there may be.
type Fill struct{ Used, Limit uint64 }

// Fills tell how full a Server is. What goes beyond a limit has to wait, or is refused.
type Fills struct {
	Connections Fill // of clients
	Handshakes  Fill // of TLS, that go on
	Buffers     Fill // bytes of frames that have not come whole, and of answers that are not read
	Commands    Fill // bytes of those without an answer
	KeepAlives  Fill // that wait to be sent to the leader
}

// Fills returns how full the Server is now.
func (s *Server) Fills() Fills {
	of := func(used, limit int64) Fill { return Fill{Used: uint64(max(used, 0)), Limit: uint64(limit)} }
	s.keepAlives.mu.Lock()
	keepAlives := len(s.keepAlives.pending)
	s.keepAlives.mu.Unlock()
	return Fills{
		Connections: of(int64(s.admission.Clients()), int64(s.o.Limits.Connections)),
		Handshakes:  of(int64(len(s.handshakes)), int64(cap(s.handshakes))),
		Buffers:     of(s.buffers.Usage()),
		Commands:    of(s.pending.Load(), int64(s.o.Limits.PendingBytes)),
		KeepAlives:  of(int64(keepAlives), pendingMost),
	}
}

// Hosts returns the addresses from which most clients are connected, at most so many, and how many come from each.
func (s *Server) Hosts(most int) (hosts []string, connections []int) {
	s.mu.Lock()
	clients := slices.Collect(maps.Keys(s.clients))
	s.mu.Unlock()
	of := make(map[string]int)
	for _, c := range clients {
		of[hostOf(c.NetConn().RemoteAddr())]++
	}
	hosts = slices.SortedFunc(maps.Keys(of), func(a, b string) int { return cmp.Or(cmp.Compare(of[b], of[a]), strings.Compare(a, b)) })
	hosts = hosts[:min(len(hosts), most)]
	for _, h := range hosts {
		connections = append(connections, of[h])
	}
	return hosts, connections
}

func hostOf(a net.Addr) string {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr().Unmap().String()
	}
	host, _, err := net.SplitHostPort(a.String())
	if err != nil {
		return a.String()
	}
	return host
}
