package main

import (
	"path/filepath"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/urfave/cli/v2"
)

const identityVariable = "LOCKD_IDENTITY"

// Maximum lengths in bytes, as defined by the protocol.
const (
	maxIdentityLen = 1024
	maxProgramLen  = 256
)

// identityFlag returns the --identity flag of the commands that hold or wait for a lock.
func identityFlag() cli.Flag {
	return &cli.StringFlag{
		Name: "identity", EnvVars: []string{identityVariable},
		Usage:       "Show `NAME` as the holder or waiter; not used for authentication",
		DefaultText: "HOST:PID, plus a random suffix in a container",
	}
}

// identity returns the value of --identity. It returns "" if the flag is not set or the command
// does not have it.
func (c *cmdContext) identity() (string, error) {
	identity, source := c.flags.String("identity"), identityVariable
	if c.isOnCommandLine("identity") {
		source = "--identity"
	}
	switch {
	case len(identity) > maxIdentityLen:
		return "", c.usageErrorf("%s is too long (%d bytes, maximum %d)", source, len(identity), maxIdentityLen)
	case !utf8.ValidString(identity):
		return "", c.usageErrorf("invalid %s %q: not valid UTF-8", source, identity)
	case strings.ContainsFunc(identity, unicode.IsControl):
		return "", c.usageErrorf("invalid %s %q: contains a control character", source, identity)
	}
	return identity, nil
}

// programName returns the base name of the command, or "" if there is no command. It omits the
// arguments, which may contain secrets.
func (req *lockRequest) programName() string {
	if len(req.argv) == 0 {
		return ""
	}
	name := filepath.Base(req.argv[0])
	return name[:min(len(name), maxProgramLen)]
}
