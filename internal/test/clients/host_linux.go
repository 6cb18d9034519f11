package clients

import "github.com/lockd/lockd/internal/test/netlab"

// moveToOwnHost puts later proxies and drivers in a new network namespace, and returns its address
// beyond loopback.
func (fx *fixture) moveToOwnHost() string {
	lab := netlab.New(fx.T, 1, 1)
	fx.enterHost = func(f func() error) error { return lab.RunIn(0, f) }
	return lab.Addr(0).String()
}
