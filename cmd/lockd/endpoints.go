package main

import (
	"strings"

	"github.com/lockd/lockd/internal/platform/netaddr"
)

const defaultPort = "7400"

// splitAddresses returns the addresses in lists that are separated by commas or white space.
func splitAddresses(lists ...string) []string {
	return strings.Fields(strings.ReplaceAll(strings.Join(lists, " "), ",", " "))
}

// parseEndpoints converts the items of --endpoints to host:port. isTLS reports whether the scheme
// of any address requires TLS.
func parseEndpoints(items []string) (endpoints []string, isTLS bool, err error) {
	for _, text := range splitAddresses(items...) {
		address, hasTLSScheme, err := netaddr.Parse(text, defaultPort)
		if err != nil {
			return nil, false, err
		}
		endpoints, isTLS = append(endpoints, address), isTLS || hasTLSScheme
	}
	return endpoints, isTLS, nil
}

// endpoints returns the endpoints as host:port. It returns nil if one is invalid.
func (c *cmdContext) endpoints() []string {
	endpoints, _, _ := parseEndpoints(c.flags.StringSlice("endpoints"))
	return endpoints
}

// checkEndpoints validates --endpoints, and sets --tls if an endpoint requires it.
func (c *cmdContext) checkEndpoints() error {
	source := c.flagSource("endpoints")
	endpoints, isTLS, err := parseEndpoints(c.flags.StringSlice("endpoints"))
	switch {
	case err != nil && !c.isOnCommandLine("endpoints") &&
		(c.isOnCommandLine("http") || c.isOneOf("health") && c.hasNodeSettings()):
		c.warnf("%s: %v", source, err) // the command selects its node without the variable
		return nil
	case err != nil:
		return c.usageErrorf("%s: %v", source, err)
	case len(endpoints) == 0:
		return c.usageErrorf("%s contains no address (use host:port,...)", source)
	case !isTLS:
		return nil
	case c.flags.IsSet("tls") && !c.flags.Bool("tls"):
		return c.usageErrorf("an address in %s requires TLS, but %s is false", source, c.flagSource("tls"))
	}
	return c.flags.Set("tls", "true")
}
