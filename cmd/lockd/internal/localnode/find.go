package localnode

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"slices"

	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/installed"
)

// nodeSelectors lists the options that distinguish one node on a host from another.
var nodeSelectors = []string{
	"config", "dev", "name", "data-dir", "initial-cluster", "join",
	"listen-client", "listen-raft", "listen-gossip", "listen-http",
}

// A localNode is the node on this host.
type localNode struct {
	settings *config.Config  // nil if there is no node
	unit     *installed.Unit // nil if the user has selected the node
	err      error           // the reason why the settings are incomplete

	address string      // replaces the command's default address, unless it is empty
	tls     *tls.Config // for address only; nil if the flags apply unchanged
	tlsErr  error       // the reason why tls lacks the node's CA or certificate
}

// A Host is the machine on which commands look for the local node. Tests substitute their own.
type Host struct {
	Root string // prefix of the directories of systemd units
	// Dial connects to a default address, to check whether it is in use.
	Dial func(ctx context.Context, network, address string) (net.Conn, error)
}

// A Context extends the context of a command with the local node. It implements
// [command.LocalNode].
type Context struct {
	*command.Context
	Host Host

	local localNode // zero unless the command applies to the local node
}

// Find is the [command.Program.FindLocalNode] for the machine that runs this process.
func Find(ctx context.Context, c *command.Context) (command.LocalNode, error) {
	return Host{Dial: new(net.Dialer).DialContext}.Find(ctx, c)
}

// Find is like the function [Find], for h.
func (h Host) Find(ctx context.Context, c *command.Context) (command.LocalNode, error) {
	local := &Context{Context: c, Host: h}
	return local, local.findLocalNode(ctx)
}

// From returns the result of Find for a running command. It panics if the program does not use
// Find.
func From(c *command.Context) *Context {
	local, ok := c.LocalNode().(*Context)
	if !ok {
		panic(fmt.Sprintf("localnode: the program has not called Find for the command %q", c.Path()))
	}
	return local
}

// findLocalNode sets c.local if the command applies to the local node.
func (c *Context) findLocalNode(ctx context.Context) error {
	switch {
	case c.IsOneOf("serve"):
		if c.Flags.Bool("check-config") && !c.HasNodeSettings() && !c.IsOnCommandLine("insecure") {
			c.local = c.readInstalledNode(nil)
		}
	case c.IsOneOf("cluster recover"):
		_, err := os.Stat(config.Defaults().DataDir)
		if err != nil {
			c.local = c.readLocalNode()
		}
	case c.IsOneOf(operatorCommands...) && !c.IsOffline() && !c.hasTarget():
		return c.targetLocalNode(ctx)
	}
	return nil
}

// readLocalNode returns the node that the user has selected, or else the installed node.
func (c *Context) readLocalNode() localNode {
	var flags config.FlagSet // other commands may use the name of a setting for another purpose
	if c.HasFlag("config") {
		flags = c.Flags
	}
	isSelected := slices.ContainsFunc(nodeSelectors, func(name string) bool {
		return os.Getenv(cmdline.Variable(name)) != "" || (flags != nil && flags.IsSet(name))
	})
	var node localNode
	switch {
	case !isSelected:
		node = c.readInstalledNode(flags)
	case flags == nil:
		node.settings, node.err = config.Environment{}.Load(nil, nil)
	default:
		node.settings, node.err = config.Load(flags.String("config"), flags, c.IsOnCommandLine)
	}
	return node
}

// readInstalledNode returns the node of the systemd unit, overridden by flags, which may be nil.
func (c *Context) readInstalledNode(flags config.FlagSet) localNode {
	unit, unitErr := installed.Read(c.Host.Root, installed.Node)
	if unit == nil {
		return localNode{}
	}
	settings, err := unit.Load(flags, c.IsOnCommandLine)
	if err = errors.Join(unitErr, err); err != nil {
		err = fmt.Errorf("read the settings of %s: %w", installed.Node, withPermissionAdvice(err))
	}
	if errors.Is(err, installed.ErrUnexpanded) && !c.IsOneOf("snapshot restore") {
		err = fmt.Errorf("%w\nselect the node with the command's flags, such as --data-dir or --endpoints", err)
	}
	return localNode{settings: settings, unit: unit, err: err}
}

// withPermissionAdvice adds the remedy to an error about a file that only the node may read.
func withPermissionAdvice(err error) error {
	if !errors.Is(err, fs.ErrPermission) {
		return err
	}
	return fmt.Errorf("%w\nto use the node on this host, run the command with sudo", err)
}

// isInUse reports whether an installed node has been configured or started. The package installs
// the unit on the hosts of clients and gateways too.
func (n localNode) isInUse() bool {
	isConfigured := slices.ContainsFunc(nodeSelectors, func(name string) bool {
		return name != "data-dir" && n.settings.IsSet(name)
	})
	return isConfigured || n.err != nil || !n.settings.IsNewNode()
}

// IsInstalled implements [command.LocalNode].
func (c *Context) IsInstalled() bool { return c.local.unit != nil && c.local.isInUse() }

// InstalledUnit returns the unit whose settings the command uses, or nil. The error reports
// settings that are unreadable or invalid.
func (c *Context) InstalledUnit() (*installed.Unit, error) {
	if c.local.unit == nil {
		return nil, nil
	}
	return c.local.unit, c.local.err
}

// AccessFile returns the path of the local node's access rules, or "" if it has none.
func (c *Context) AccessFile() (string, error) {
	node := c.readLocalNode()
	if node.settings == nil {
		return "", nil
	}
	return node.settings.AccessFile, node.err
}
