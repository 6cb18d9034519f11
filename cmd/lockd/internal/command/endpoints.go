package command

import (
	"os"
	"strings"

	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
)

const defaultEndpoint = "127.0.0.1:" + cmdline.DefaultPort

// Endpoints returns the valid endpoints as host:port.
func (c *Context) Endpoints() []string {
	if c.local.address != "" && !c.hasFlag("http") {
		return []string{c.local.address}
	}
	endpoints, _, err := cmdline.ParseEndpoints(c.Flags.StringSlice("endpoints"))
	if len(endpoints) == 0 && err == nil {
		return []string{defaultEndpoint}
	}
	return endpoints
}

// checkEndpoints validates --endpoints, and sets --tls if an endpoint requires it.
func (c *Context) checkEndpoints() error {
	source, items := c.FlagSource("endpoints"), c.Flags.StringSlice("endpoints")
	endpoints, isTLS, err := cmdline.ParseEndpoints(items)
	hasOtherAddress := c.Flags.IsSet("http") || (c.IsOneOf("health") && c.HasNodeSettings())
	isUnused := c.IsOnCommandLine("http") || (hasOtherAddress && !c.IsOnCommandLine("endpoints"))
	hasScheme := strings.Contains(strings.Join(items, ","), "://") // an invalid URL may ask for TLS
	switch {
	case err != nil && (isUnused || (len(endpoints) > 0 && !hasScheme)):
		c.Warnf("%s: %v", source, err)
	case err != nil:
		return c.UsageErrorf("%s: %v", source, err)
	case len(endpoints) > 0, isUnused:
	case c.IsOnCommandLine("endpoints") && os.Getenv(cmdline.Variable("endpoints")) != "":
		return c.UsageErrorf("--endpoints contains no address (omit it to use LOCKD_ENDPOINTS)")
	default:
		c.Warnf("%s contains no address; using %s", source, defaultEndpoint)
	}
	switch {
	case !isTLS:
		return nil
	case c.Flags.IsSet("tls") && !c.Flags.Bool("tls"):
		return c.UsageErrorf("an address in %s requires TLS, but %s is false", source, c.FlagSource("tls"))
	}
	return c.Flags.Set("tls", "true")
}
