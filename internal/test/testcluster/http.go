package testcluster

import (
	"context"
	"net"

	"github.com/lockd/lockd/lockd"
)

// OpenHTTP is an option for Start that makes the HTTP port appear to be reachable from other
// machines, so that the node enforces access rules on it.
func OpenHTTP(_ int, c *lockd.Config) {
	listen, httpAddr := c.Listen, c.ListenHTTP
	c.Listen = func(ctx context.Context, address string) (net.Listener, error) {
		l, err := listen(ctx, address)
		if err == nil && address == httpAddr {
			l = wildcardListener{l}
		}
		return l, err
	}
}

// wildcardListener is a loopback listener that reports the wildcard address.
type wildcardListener struct{ net.Listener }

func (wildcardListener) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4zero} }
