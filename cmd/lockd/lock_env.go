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

// keeperVariable is set in the background process of "lockd lock --for".
const keeperVariable = "LOCKD_KEEPER"

// sessionVariable is set for the command that runs under a lock.
const sessionVariable = "LOCKD_SESSION"

// commandEnv returns the inherited environment plus the variables that describe the lock.
func (c *cmdContext) commandEnv(ctx context.Context, req *lockRequest, l *client.Lock) []string {
	vars := []string{
		// Unambiguous, because names cannot contain "\n".
		"LOCKD_LOCK=" + strings.Join(req.names, "\n"),
		fmt.Sprintf("LOCKD_TOKEN=%d", l.Token()),
		tokensVariable + "=" + tokenList(l.Token()),
		sessionVariable + "=" + l.Session().ID().String(),
		"LOCKD_ENDPOINTS=" + strings.Join(c.endpoints(), ","),
		fmt.Sprintf("LOCKD_TTL_MS=%d", req.ttl.Milliseconds()),
		// Always set, so that a nested command never inherits the values of an outer lock.
		"LOCKD_PREVIOUS=" + l.Previous().How.String(),
		fmt.Sprintf("LOCKD_PREVIOUS_TOKEN=%d", l.Previous().Token),
	}
	if l.Slot() >= 0 {
		vars = append(vars, fmt.Sprintf("LOCKD_SLOT=%d", l.Slot()))
	}
	if identity := c.flags.String("identity"); identity != "" {
		vars = append(vars, identityVariable+"="+identity)
	}
	vars = append(vars, c.securityEnv()...)
	if parent := traceParent(ctx); parent != "" {
		vars = append(vars, traceParentVariable+"="+parent)
	}
	return mergeEnv(os.Environ(), vars)
}

// mergeEnv returns the inherited variables followed by the overrides. An override replaces an
// inherited variable with the same name. An inherited TRACEPARENT is always dropped.
func mergeEnv(inherited, overrides []string) []string {
	env := slices.DeleteFunc(slices.Clone(inherited), func(v string) bool {
		name, _, _ := strings.Cut(v, "=")
		hasSameName := func(o string) bool { return strings.HasPrefix(o, name+"=") }
		return name == traceParentVariable || slices.ContainsFunc(overrides, hasSameName)
	})
	return append(env, overrides...)
}

// securityEnv returns the TLS and credential flags as environment variables, so that a nested lockd
// command needs no flags. Paths are made absolute, because the command may change directory.
func (c *cmdContext) securityEnv() []string {
	var vars []string
	for _, f := range globalFlags() {
		switch f := f.(type) {
		case *cli.StringFlag:
			if f.Category != securityCategory || !c.flags.IsSet(f.Name) {
				continue
			}
			value := c.flags.String(f.Name)
			if path, err := filepath.Abs(value); err == nil && value != "" && f.Name != "server-name" {
				value = path
			}
			vars = append(vars, f.EnvVars[0]+"="+value)
		case *cli.BoolFlag:
			if f.Category == securityCategory && c.flags.IsSet(f.Name) {
				vars = append(vars, fmt.Sprintf("%s=%t", f.EnvVars[0], c.flags.Bool(f.Name)))
			}
		}
	}
	return vars
}
