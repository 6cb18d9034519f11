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

// identity returns the value of --identity. It returns "" if the flag is not set or the command
// does not have it, or if the value is from an invalid variable.
func (c *Context) identity() (string, error) {
	identity := c.Flags.String("identity")
	err := textvalue.CheckIdentity("--identity", identity)
	switch {
	case err == nil:
		return identity, nil
	case c.IsOnCommandLine("identity"):
		return "", c.UsageErrorf("%v", err)
	default:
		return "", nil // dropInvalidIdentity has reported it
	}
}

// dropInvalidIdentity removes an invalid LOCKD_IDENTITY, so that the client does not repeat the
// warning.
func (c *Context) dropInvalidIdentity() {
	identity := os.Getenv(IdentityVariable)
	if err := textvalue.CheckIdentity(IdentityVariable, identity); err != nil {
		c.Warnf("%v; the variable is ignored", err)
		c.droppedEnv = []string{IdentityVariable + "=" + identity}
		_ = os.Unsetenv(IdentityVariable) // cannot fail for a valid name
	}
}

// Environ returns the environment for a user's command. It includes an invalid LOCKD_IDENTITY,
// because release 0.2.0 ignores the variable and a script may use it for another purpose.
func (c *Context) Environ() []string { return append(os.Environ(), c.droppedEnv...) }
