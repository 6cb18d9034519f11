package command

import (
	"fmt"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
)

// DefaultEndpoint is the default of --endpoints.
const DefaultEndpoint = "127.0.0.1:" + cmdline.DefaultPort

// Endpoints returns the endpoints as host:port.
func (c *Context) Endpoints() []string {
	if address, _ := c.LocalNode().Target(); address != "" && !c.HasFlag("http") {
		return []string{address}
	}
	// checkEndpoints has rejected an invalid or empty list, unless the command does not use it.
	endpoints, _, _ := cmdline.ParseEndpoints(c.Flags.StringSlice("endpoints"))
	if len(endpoints) == 0 {
		return []string{DefaultEndpoint}
	}
	return endpoints
}

// checkEndpoints validates --endpoints, and sets --tls if an endpoint requires it.
func (c *Context) checkEndpoints(settings *NodeSettings) error {
	source := c.FlagSource("endpoints")
	endpoints, isTLS, err := cmdline.ParseEndpoints(c.Flags.StringSlice("endpoints"))
	switch {
	case len(endpoints) == 0 && c.ignoresEndpoints(settings):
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
func (c *Context) ignoresEndpoints(settings *NodeSettings) bool {
	hasOtherAddress := c.Flags.IsSet("http") || (settings != nil && settings.ReplacesEndpoints)
	return c.IsOnCommandLine("http") || (hasOtherAddress && !c.IsOnCommandLine("endpoints"))
}

// HTTPFlag returns the --http flag of the commands that use a node's HTTP port.
func HTTPFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "http", EnvVars: []string{"LOCKD_HTTP"}, Value: "127.0.0.1:" + adminclient.DefaultHTTPPort,
		Usage: "Use the node whose HTTP address is `HOST:PORT` instead of --endpoints. Add https:// to require TLS",
	}
}
