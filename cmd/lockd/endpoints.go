package main

import (
	"cmp"
	"os"
	"strings"

	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/internal/platform/netaddr"
)

const (
	defaultPort     = "7400"
	defaultEndpoint = "127.0.0.1:" + defaultPort
)

// splitAddresses returns the addresses in lists that are separated by commas or white space.
func splitAddresses(lists ...string) []string {
	return strings.Fields(strings.ReplaceAll(strings.Join(lists, " "), ",", " "))
}

// parseEndpoints converts the items of --endpoints to host:port. isTLS reports whether the scheme
// of any address requires TLS. If some items are invalid, it returns the others and an error.
func parseEndpoints(items []string) (endpoints []string, isTLS bool, err error) {
	for _, item := range items {
		valid := len(endpoints)
		for _, text := range splitAddresses(item) {
			address, hasTLSScheme, parseErr := netaddr.Parse(text, defaultPort)
			if parseErr != nil { // omit the whole item, so that "n1 9000" does not select n1:7400
				endpoints, err = endpoints[:valid], cmp.Or(err, parseErr)
				break
			}
			endpoints, isTLS = append(endpoints, address), isTLS || hasTLSScheme
		}
	}
	return endpoints, isTLS, err
}

// endpoints returns the valid endpoints as host:port.
func (c *cmdContext) endpoints() []string {
	endpoints, _, err := parseEndpoints(c.flags.StringSlice("endpoints"))
	if len(endpoints) == 0 && err == nil {
		return []string{defaultEndpoint}
	}
	return endpoints
}

// checkEndpoints validates --endpoints, and sets --tls if an endpoint requires it.
func (c *cmdContext) checkEndpoints() error {
	source, items := c.flagSource("endpoints"), c.flags.StringSlice("endpoints")
	endpoints, isTLS, err := parseEndpoints(items)
	isUnused := c.isOnCommandLine("http") ||
		c.isOneOf("health") && c.hasNodeSettings() && !c.isOnCommandLine("endpoints")
	hasScheme := strings.Contains(strings.Join(items, ","), "://") // an invalid URL may ask for TLS
	switch {
	case err != nil && (isUnused || len(endpoints) > 0 && !hasScheme):
		c.warnf("%s: %v", source, err)
	case err != nil:
		return c.usageErrorf("%s: %v", source, err)
	case len(endpoints) > 0, isUnused:
	case c.isOnCommandLine("endpoints") && os.Getenv(cmdline.Variable("endpoints")) != "":
		return c.usageErrorf("--endpoints contains no address (omit it to use LOCKD_ENDPOINTS)")
	default:
		c.warnf("%s contains no address; using %s", source, defaultEndpoint)
	}
	switch {
	case !isTLS:
		return nil
	case c.flags.IsSet("tls") && !c.flags.Bool("tls"):
		return c.usageErrorf("an address in %s requires TLS, but %s is false", source, c.flagSource("tls"))
	}
	return c.flags.Set("tls", "true")
}
