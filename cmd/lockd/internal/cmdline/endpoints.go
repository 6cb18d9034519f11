package cmdline

import (
	"strings"

	"github.com/lockd/lockd/internal/platform/netaddr"
)

// DefaultPort is the client port of an endpoint that has only a host.
const DefaultPort = "7400"

// SplitAddresses returns the addresses in lists that are separated by commas or white space.
func SplitAddresses(lists ...string) []string {
	return strings.Fields(strings.ReplaceAll(strings.Join(lists, " "), ",", " "))
}

// ParseEndpoints converts the items of --endpoints to host:port. isTLS reports whether the scheme
// of any address requires TLS.
func ParseEndpoints(items []string) (endpoints []string, isTLS bool, err error) {
	for _, text := range SplitAddresses(items...) {
		address, hasTLSScheme, err := netaddr.Parse(text, DefaultPort)
		if err != nil {
			return nil, false, err
		}
		endpoints, isTLS = append(endpoints, address), isTLS || hasTLSScheme
	}
	return endpoints, isTLS, nil
}
