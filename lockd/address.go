package lockd

import (
	"net"
	"net/netip"
)

// dialableAddress returns an address at which other hosts can connect to a listener. If the
// listener is bound to all interfaces, it picks one of the host's addresses, preferring one that is
// not loopback. That guess is sufficient only for a single node, so Config.Validate requires
// explicit advertised addresses in a larger cluster.
func dialableAddress(address string) string {
	if !isWildcard(address) {
		return address
	}
	addrs, _ := net.InterfaceAddrs() // on error, fall back to loopback
	_, port, _ := net.SplitHostPort(address)
	return net.JoinHostPort(bestAddress(addrs).String(), port)
}

// bestAddress returns the first global unicast address in addrs, preferring IPv4. It returns
// 127.0.0.1 if there is none.
func bestAddress(addrs []net.Addr) netip.Addr {
	best := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	for _, a := range addrs {
		prefix, err := netip.ParsePrefix(a.String())
		if err != nil || !prefix.Addr().IsGlobalUnicast() {
			continue
		}
		if ip := prefix.Addr(); best.IsLoopback() || (ip.Is4() && !best.Is4()) {
			best = ip
		}
	}
	return best
}
