//go:build unix && !linux

package clients

func (fx *fixture) moveToOwnHost() string {
	fx.Skip("an address beyond loopback needs a network namespace, which only Linux has")
	return ""
}
