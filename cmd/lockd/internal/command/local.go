package command

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/lockd/lockd/cmd/lockd/internal/cmdline"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/installed"
)

// This file finds the settings of the local node. That is the node that the command's flags and
// variables select, and otherwise the node of the systemd unit. Its settings only replace defaults,
// and only defaults that are not in use: a process at the default address, or an existing default
// data directory, remains the target.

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
	case c.IsOneOf(operatorCommands...) && !c.IsOneOf(offlineCommands...) && !c.hasTarget():
		return c.targetLocalNode(ctx)
	}
	return nil
}

// readLocalNode returns the node that the user has selected, or else the installed node.
func (c *Context) readLocalNode() localNode {
	var flags config.FlagSet // other commands may use the name of a setting for another purpose
	if c.hasFlag("config") {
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

func (c *Context) hasFlag(name string) bool {
	return cmdline.Lookup(c.Flags.Command.Flags, name) != nil
}

// InstalledUnit returns the unit whose settings the command uses, or nil. The error reports
// settings that are unreadable or invalid.
func (c *Context) InstalledUnit() (*installed.Unit, error) {
	if c.local.unit == nil {
		return nil, nil
	}
	return c.local.unit, c.local.err
}

// LocalAccessFile returns the path of the local node's access rules, or "" if it has none.
func (c *Context) LocalAccessFile() (string, error) {
	node := c.readLocalNode()
	if node.settings == nil {
		return "", nil
	}
	return node.settings.AccessFile, node.err
}

// nodeSettings returns the settings for a command that has the flag --config.
func (c *Context) nodeSettings() (*config.Config, error) {
	switch {
	case c.local.settings == nil:
		settings, err := config.Load(c.Flags.String("config"), c.Flags, c.IsOnCommandLine)
		if err == nil && c.IsOneOf("snapshot restore") {
			err = c.completeRestoreSettings(settings)
		}
		return settings, err
	case c.local.unit == nil: // --config may be a pipe, which cannot be read again
		return c.local.settings, c.local.err
	case c.IsOneOf(offlineCommands...):
		if c.local.err == nil {
			c.Infof("using the settings of %s", installed.Node)
		}
		return c.local.settings, c.local.err
	default: // a running node does not depend on its files, so only the user's input must be valid
		_, err := config.Load("", c.Flags, c.IsOnCommandLine)
		return c.local.settings, err
	}
}

// completeRestoreSettings supplies the names of the installed node to a restore into its data
// directory, and warns about other names. The directory itself is never implied, because a restore
// can create the default one, and a rehearsal must not replace the node's data. It fails if it
// needs names that it cannot read, because the node would reject data with other names.
func (c *Context) completeRestoreSettings(settings *config.Config) error {
	node := c.readInstalledNode(nil)
	if node.unit == nil || !node.isInUse() {
		return nil
	}
	dir := node.settings.DataDir
	isNodeDir := isSameDir(settings.DataDir, dir)
	mayBeNodeDir := isNodeDir || errors.Is(node.err, installed.ErrUnexpanded)
	if node.err != nil && mayBeNodeDir && (!settings.IsSet("name") || !settings.IsSet("cluster-name")) {
		return fmt.Errorf("%w\npass the node's --name and --cluster-name", node.err)
	}
	if !isNodeDir {
		if !c.Flags.IsSet("data-dir") {
			c.Warnf("restoring into %s, which %s does not use; to restore that node, pass --data-dir %s",
				settings.DataDir, installed.Node, dir)
		}
		return nil
	}
	if !settings.IsSet("name") {
		settings.Name = node.settings.Name
	}
	if !settings.IsSet("cluster-name") {
		settings.ClusterName = node.settings.ClusterName
	}
	isSameNode := settings.Name == node.settings.Name && settings.ClusterName == node.settings.ClusterName
	if node.err == nil && !isSameNode {
		c.Warnf("restoring node %q of cluster %q, but %s runs node %q of cluster %q and will not start with this "+
			"data; to restore that node, omit --name and --cluster-name",
			settings.Name, settings.ClusterName, installed.Node, node.settings.Name, node.settings.ClusterName)
	}
	return nil
}

// isSameDir reports whether two paths name the same directory, which need not exist.
func isSameDir(a, b string) bool {
	infoA, errA := os.Stat(a)
	infoB, errB := os.Stat(b)
	absolute, _ := filepath.Abs(a)
	return absolute == filepath.Clean(b) || (errA == nil && errB == nil && os.SameFile(infoA, infoB))
}
