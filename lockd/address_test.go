package lockd_test

import (
	"context"
	"net"
	"net/netip"
	"testing"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

// wildcardListener listens on loopback but reports a wildcard address.
type wildcardListener struct{ net.Listener }

func (l wildcardListener) Addr() net.Addr {
	addr := netip.MustParseAddrPort(l.Listener.Addr().String())
	return net.TCPAddrFromAddrPort(netip.AddrPortFrom(netip.IPv6Unspecified(), addr.Port()))
}

// TestAdvertisedClientAddress checks that a node that listens on all interfaces, as in a container,
// advertises a dialable address.
func TestAdvertisedClientAddress(t *testing.T) {
	tier.System(t)
	t.Parallel()
	useWildcard := func(c *lockd.Config) {
		listen := c.Listen
		c.Listen = func(ctx context.Context, address string) (net.Listener, error) {
			l, err := listen(ctx, address)
			if err != nil {
				return nil, err
			}
			return wildcardListener{l}, nil
		}
	}
	for name, change := range map[string]func(*lockd.Config){
		"wildcard": useWildcard,
		"wildcard advertised": func(c *lockd.Config) {
			useWildcard(c)
			c.AdvertiseClient = "[::]:7400"
		},
		"loopback": func(*lockd.Config) {},
	} {
		t.Run(name, func(t *testing.T) {
			c := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { change(c) })
			addr, err := netip.ParseAddrPort(c.Addresses(0).Client)
			if err != nil {
				t.Fatal(err)
			}
			loopback := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), addr.Port())
			cl := testcluster.NewClient(t, client.Config{Endpoints: []string{loopback.String()}})
			nodes, err := cl.Nodes(t.Context())
			if err != nil || len(nodes) != 1 {
				t.Fatal(nodes, err)
			}
			advertised, err := netip.ParseAddrPort(nodes[0].Address)
			if err != nil || advertised.Addr().IsUnspecified() || advertised.Port() != addr.Port() ||
				name == "loopback" && advertised != loopback {
				t.Errorf("listening on %v: got advertised address %v, %v; want a dialable address with that port",
					addr, advertised, err)
			}
		})
	}
}

func TestBestAddress(t *testing.T) {
	for want, cidrs := range map[string][]string{
		"127.0.0.1":   {"127.0.0.1/8", "::1/128", "fe80::1/64", "169.254.3.4/16"},
		"10.9.9.1":    {"127.0.0.1/8", "10.9.9.1/24", "172.17.0.1/16"},
		"192.168.1.2": {"127.0.0.1/8", "2001:db8::2/64", "192.168.1.2/24"},
		"2001:db8::2": {"127.0.0.1/8", "::1/128", "fe80::1/64", "2001:db8::2/64"},
	} {
		var list []net.Addr
		for _, text := range cidrs {
			ip, network, err := net.ParseCIDR(text)
			if err != nil {
				t.Fatal(err)
			}
			list = append(list, &net.IPNet{IP: ip, Mask: network.Mask})
		}
		if got := lockd.BestAddress(list).String(); got != want {
			t.Errorf("BestAddress(%v) = %s, want %s", cidrs, got, want)
		}
	}
}
