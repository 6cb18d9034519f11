package command

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/urfave/cli/v2"
)

// IdentityVariable is the environment variable of --identity.
const IdentityVariable = "LOCKD_IDENTITY"

// maxIdentityLen is the maximum length of an identity in bytes, as defined by the protocol.
const maxIdentityLen = 1024

// IdentityFlag returns the --identity flag of the commands that hold or wait for a lock.
func IdentityFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "identity", EnvVars: []string{IdentityVariable},
		Usage:       "Show `NAME` as the holder or waiter; not used for authentication",
		DefaultText: "HOST:PID, plus a random suffix in a container",
	}
}

// identity returns the value of --identity. It returns "" if the flag is not set or the command
// does not have it.
func (c *Context) identity() (string, error) {
	identity, source := c.Flags.String("identity"), IdentityVariable
	if c.IsOnCommandLine("identity") {
		source = "--identity"
	}
	switch {
	case len(identity) > maxIdentityLen:
		return "", c.UsageErrorf("%s is too long (%d bytes, maximum %d)", source, len(identity), maxIdentityLen)
	case !utf8.ValidString(identity):
		return "", c.UsageErrorf("invalid %s %q: not valid UTF-8", source, identity)
	case strings.ContainsFunc(identity, unicode.IsControl):
		return "", c.UsageErrorf("invalid %s %q: contains a control character", source, identity)
	}
	return identity, nil
}
