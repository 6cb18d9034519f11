package command

import "crypto/tls"

// A LocalNode is the node on this host, whose settings can replace the defaults of a command.
// Package localnode implements it, so that this package does not depend on node settings.
type LocalNode interface {
	// Target returns the address that replaces the command's default address, or "". The TLS
	// configuration is for that address only, and is nil if the flags apply unchanged.
	Target() (address string, cfg *tls.Config)
	// IsInstalled reports whether the command applies to an installed node that is in use.
	IsInstalled() bool
	// WithHint adds advice about the node to the error of a command. err may be nil.
	WithHint(err error) error
}

// LocalNode returns the result of [Program.FindLocalNode]. It is never nil.
func (c *Context) LocalNode() LocalNode {
	if c.local == nil {
		return noLocalNode{}
	}
	return c.local
}

// noLocalNode is the LocalNode of a program that does not look for one.
type noLocalNode struct{}

func (noLocalNode) Target() (string, *tls.Config) { return "", nil }
func (noLocalNode) IsInstalled() bool             { return false }
func (noLocalNode) WithHint(err error) error      { return err }
