package command

import (
	"fmt"

	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
)

const defaultEndpoint = "127.0.0.1:" + cmdline.DefaultPort

// Endpoints returns the endpoints as host:port.
func (c *Context) Endpoints() []string {
	if c.local.address != "" && !c.hasFlag("http") {
		return []string{c.local.address}
	}
	// checkEndpoints has rejected an invalid or empty list, unless the command does not use it.
	endpoints, _, _ := cmdline.ParseEndpoints(c.Flags.StringSlice("endpoints"))
	if len(endpoints) == 0 {
		return []string{defaultEndpoint}
	}
	return endpoints
}

// checkEndpoints validates --endpoints, and sets --tls if an endpoint requires it.
func (c *Context) checkEndpoints() error {
	source := c.FlagSource("endpoints")
	endpoints, isTLS, err := cmdline.ParseEndpoints(c.Flags.StringSlice("endpoints"))
	switch {
	case len(endpoints) == 0 && c.ignoresEndpoints():
		return nil
	case err != nil:
		return fmt.Errorf("%s: %w", source, err)
	case len(endpoints) == 0:
		return fmt.Errorf("%s contains no address (use host:port, or omit it)", source)
	case !isTLS:
		return nil
	case c.Flags.IsSet("tls") && !c.Flags.Bool("tls"):
		return fmt.Errorf("an address in %s requires TLS, but %s is false", source, c.FlagSource("tls"))
	}
	return c.Flags.Set("tls", "true")
}

// ignoresEndpoints reports whether another address takes precedence over the endpoints.
func (c *Context) ignoresEndpoints() bool {
	hasOtherAddress := c.Flags.IsSet("http") || (c.IsOneOf("health") && c.HasNodeSettings())
	return c.IsOnCommandLine("http") || (hasOtherAddress && !c.IsOnCommandLine("endpoints"))
}
