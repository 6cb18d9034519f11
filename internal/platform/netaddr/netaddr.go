package netaddr

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// Host returns the host of a host:port address, or "" if the address is malformed.
func Host(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

// Port returns the port of a host:port address, or "" if the address is malformed.
func Port(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

// IsLoopback reports whether host is "localhost" or a loopback IP address. It does not use DNS.
func IsLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return strings.EqualFold(host, "localhost") || (err == nil && ip.IsLoopback())
}

// IsBeyondLoopback reports whether other hosts may be able to reach a host:port address. It does not
// use DNS, and it returns false for a malformed address.
func IsBeyondLoopback(address string) bool { return Port(address) != "" && !IsLoopback(Host(address)) }

// ResolvesToLoopback reports whether host has at least one address, and only loopback addresses.
func ResolvesToLoopback(ctx context.Context, host string) bool {
	ips := resolve(ctx, host)
	return len(ips) > 0 && !slices.ContainsFunc(ips, func(ip netip.Addr) bool { return !ip.IsLoopback() })
}

const lookupTimeout = time.Second

// resolve returns the IP addresses of host, or nil if the lookup fails.
func resolve(ctx context.Context, host string) []netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i := range ips {
		ips[i] = ips[i].Unmap()
	}
	return ips
}

// SameHost reports whether two hosts are equal or have an IP address in common.
func SameHost(ctx context.Context, a, b string) bool {
	if strings.EqualFold(a, b) {
		return true
	}
	ips := resolve(ctx, a)
	return slices.ContainsFunc(resolve(ctx, b), func(ip netip.Addr) bool { return slices.Contains(ips, ip) })
}

// SameAddress reports whether two addresses have the same port and the same host, as defined by
// SameHost.
func SameAddress(ctx context.Context, a, b string) bool {
	return a != "" && Port(a) == Port(b) && SameHost(ctx, Host(a), Host(b))
}

// IsLocal reports whether the host of address resolves to a loopback or interface address.
func IsLocal(ctx context.Context, address string) bool {
	interfaces, _ := net.InterfaceAddrs() // on error, only loopback addresses match
	return slices.ContainsFunc(resolve(ctx, Host(address)), func(ip netip.Addr) bool {
		return ip.IsLoopback() || slices.ContainsFunc(interfaces, func(a net.Addr) bool {
			prefix, err := netip.ParsePrefix(a.String())
			return err == nil && prefix.Addr() == ip
		})
	})
}

// WithPort appends port to address if it has none.
func WithPort(address, port string) string {
	if _, _, err := net.SplitHostPort(address); err == nil {
		return address
	}
	if _, err := netip.ParseAddr(address); err == nil {
		return net.JoinHostPort(address, port)
	}
	return address + ":" + port
}

// Dialable returns the address at which this host reaches a local listener. It replaces a wildcard
// host with the loopback address.
func Dialable(listenAddr string) string {
	host, port, err := net.SplitHostPort(listenAddr)
	if err != nil {
		return listenAddr
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case host == "" || (err == nil && ip == netip.IPv4Unspecified()):
		host = "127.0.0.1"
	case err == nil && ip.IsUnspecified():
		host = "::1"
	}
	return net.JoinHostPort(host, port)
}
