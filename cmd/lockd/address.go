package main

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"
)

func hostOf(address string) string {
	host, _, _ := net.SplitHostPort(address)
	return host
}

func portOf(address string) string {
	_, port, _ := net.SplitHostPort(address)
	return port
}

func isLoopback(host string) bool {
	ip, err := netip.ParseAddr(host)
	return host == "localhost" || err == nil && ip.IsLoopback()
}

// resolve returns the IP addresses of host, or nil if the lookup fails.
func resolve(ctx context.Context, host string) []netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, tryingTime)
	defer cancel()
	ips, _ := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	for i := range ips {
		ips[i] = ips[i].Unmap()
	}
	return ips
}

// SameHost reports whether two hosts are equal or have an IP address in common.
func sameHost(ctx context.Context, a, b string) bool {
	if strings.EqualFold(a, b) {
		return true
	}
	ips := resolve(ctx, a)
	return slices.ContainsFunc(resolve(ctx, b), func(ip netip.Addr) bool { return slices.Contains(ips, ip) })
}

func sameAddress(ctx context.Context, a, b string) bool {
	return a != "" && portOf(a) == portOf(b) && sameHost(ctx, hostOf(a), hostOf(b))
}

// IsLocal reports whether the host of address resolves to a loopback or interface address.
func onThisMachine(ctx context.Context, address string) bool {
	interfaces, _ := net.InterfaceAddrs() // on error, only loopback addresses match
	return slices.ContainsFunc(resolve(ctx, hostOf(address)), func(ip netip.Addr) bool {
		return ip.IsLoopback() || slices.ContainsFunc(interfaces, func(a net.Addr) bool {
			prefix, err := netip.ParsePrefix(a.String())
			return err == nil && prefix.Addr() == ip
		})
	})
}
