package cmdline

import (
	"cmp"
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
// of any address requires TLS. If some items are invalid, it returns the others and an error.
func ParseEndpoints(items []string) (endpoints []string, isTLS bool, err error) {
	for _, item := range items {
		valid := len(endpoints)
		for _, text := range SplitAddresses(item) {
			address, hasTLSScheme, parseErr := netaddr.Parse(text, DefaultPort)
			if parseErr != nil { // omit the whole item, so that "n1 9000" does not select n1:7400
				endpoints, err = endpoints[:valid], cmp.Or(err, parseErr)
				break
			}
			endpoints, isTLS = append(endpoints, address), isTLS || hasTLSScheme
		}
	}
	return endpoints, isTLS, err
}
