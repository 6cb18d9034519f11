package main

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/urfave/cli/v2"

	client "github.com/lockd/lockd/client/go"
)

// environment returns the inherited environment plus the variables that describe the lock.
func (c *call) environment(ctx context.Context, d *demand, l *client.Lock) []string {
	own := []string{
		"LOCKD_LOCK=" + strings.Join(d.names, "\n"), // names cannot contain a line feed
		fmt.Sprintf("LOCKD_TOKEN=%d", l.Token()),
		tokensVariable + "=" + tokenList(l.Token()),
		"LOCKD_SESSION=" + l.Session().ID().String(),
		"LOCKD_ENDPOINTS=" + strings.Join(c.endpoints(), ","),
		fmt.Sprintf("LOCKD_TTL_MS=%d", d.ttl.Milliseconds()),
	}
	if l.Slot() >= 0 {
		own = append(own, fmt.Sprintf("LOCKD_SLOT=%d", l.Slot()))
	}
	own = append(own, c.security()...)
	if parent := traceParent(ctx); parent != "" {
		own = append(own, traceParentVariable+"="+parent)
	}
	return replaceEnvironment(os.Environ(), own)
}

// replaceEnvironment returns inherited plus own. A variable in own replaces one of the same name.
func replaceEnvironment(inherited, own []string) []string {
	env := slices.DeleteFunc(slices.Clone(inherited), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		replaces := func(o string) bool { return strings.HasPrefix(o, name+"=") }
		return name == traceParentVariable || slices.ContainsFunc(own, replaces)
	})
	return append(env, own...)
}

// security returns the flags that say how to speak to the cluster securely as variables, so that a command which asks the same cluster
// needs no flags of its own. It may run in another directory.
func (c *call) security() []string {
	var own []string
	for _, f := range globalFlags() {
		switch f := f.(type) {
		case *cli.StringFlag:
			if f.Category != tlsCategory || !c.flags.IsSet(f.Name) {
				continue
			}
			value := c.flags.String(f.Name)
			if path, err := filepath.Abs(value); err == nil && value != "" && f.Name != "server-name" {
				value = path
			}
			own = append(own, f.EnvVars[0]+"="+value)
		case *cli.BoolFlag:
			if f.Category == tlsCategory && c.flags.IsSet(f.Name) {
				own = append(own, fmt.Sprintf("%s=%t", f.EnvVars[0], c.flags.Bool(f.Name)))
			}
		}
	}
	return own
}
