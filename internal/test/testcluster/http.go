package testcluster

import (
	"context"
	"net"

	"github.com/lockd/lockd/lockd"
)

// OpenHTTP is an option for Start that makes the HTTP port appear to be reachable from other
// machines, so that the node enforces access rules on it.
func OpenHTTP(_ int, c *lockd.Config) { reportHTTPAddress(c, net.IPv4zero) }

// BubbleLocalHTTP is like BubbleHTTP, but the port also appears to listen on loopback, as it does
// with Start. The node therefore accepts admin requests without a credential.
func BubbleLocalHTTP(i int, c *lockd.Config) {
	BubbleHTTP(i, c)
	reportHTTPAddress(c, net.IPv4(127, 0, 0, 1))
}

// reportHTTPAddress makes the listener of the HTTP port report ip as its address.
func reportHTTPAddress(c *lockd.Config, ip net.IP) {
	listen, httpAddr := c.Listen, c.ListenHTTP
	c.Listen = func(ctx context.Context, address string) (net.Listener, error) {
		l, err := listen(ctx, address)
		if err == nil && address == httpAddr {
			l = relabeledListener{l, ip}
		}
		return l, err
	}
}

// relabeledListener is a listener that reports another address than its own.
type relabeledListener struct {
	net.Listener
	ip net.IP
}

func (l relabeledListener) Addr() net.Addr { return &net.TCPAddr{IP: l.ip} }
