package command

import (
	"os"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/protocol/textvalue"
)

// IdentityVariable is the environment variable of --identity.
const IdentityVariable = "LOCKD_IDENTITY"

// IdentityFlag returns the --identity flag of the commands that hold or wait for a lock.
func IdentityFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "identity", EnvVars: []string{IdentityVariable},
		Usage:       "Show `NAME` as the holder or waiter; not used for authentication",
		DefaultText: "HOST:PID, plus a random suffix in a container",
	}
}

// checkIdentity validates --identity or, if the command line does not have it, its variable.
func (c *Context) checkIdentity() error {
	if c.IsOnCommandLine("identity") {
		return textvalue.CheckIdentity("--identity", c.Flags.String("identity"))
	}
	return textvalue.CheckIdentity(IdentityVariable, os.Getenv(IdentityVariable))
}
