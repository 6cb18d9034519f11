package main

import (
	"context"
	"log/slog"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/lockd/locktable"
)

func restoreCommand(p *program) *cli.Command {
	return &cli.Command{
		Name:      "restore",
		Usage:     "Restore a snapshot into a new cluster",
		UsageText: "lockd snapshot restore FILE [flags]",
		Description: `Creates the data directory of the first node of a new cluster. Stop all nodes of
the old cluster, and run this command on any one of them. Then start that node
with its usual configuration, and the others with empty data directories.

FILE may be compressed with gzip, or be the data directory of a stopped node;
- is standard input. All sessions end, leases are kept, and every new token is
higher than all old ones.

` + embargoHelp + `

A lease that was acquired or renewed after the snapshot was saved is unknown to
the new cluster. Its name can be granted when the wait ends, although its holder
may rely on it for up to 30 days. Only fencing tokens protect against that.

Examples:
lockd snapshot restore lockd.snap --name n1 --data-dir /var/lib/lockd
lockd snapshot restore lockd.snap --config /etc/lockd/lockd.yaml --replace`,
		Flags: append(
			config.Flags("name", "cluster-name", "data-dir", "initial-cluster", "token-floor", "no-wait"),
			configFlag(),
			embargoFlag(),
			&cli.BoolFlag{
				Name:  "replace",
				Usage: "Replace the stopped node in the data directory, keeping its old files",
			},
		),
		Action: p.action(runSnapshotRestore),
	}
}

// embargoHelp describes embargoFlag.
const embargoHelp = `The new cluster grants no locks for ten minutes (the maximum session TTL) after
it starts, because a client may still rely on a lock of the old cluster. A
longer embargo from an earlier restore or recovery continues. --wait and
--no-wait override both: use --wait 1m if no TTL exceeded a minute, and
--no-wait if the old cluster has been down for that long.`

func embargoFlag() cli.Flag {
	return &cli.DurationFlag{Name: "wait", Usage: "Grant no locks for `DURATION` after the start", DefaultText: "10m"}
}

// embargo returns the embargo that --wait and the no-wait setting request. A zero wait selects the
// default, unless none is true.
func (c *cmdContext) embargo(noWait bool) (wait time.Duration, none bool, err error) {
	wait = c.flags.Duration("wait")
	switch isSet := c.flags.IsSet("wait"); {
	case isSet && noWait:
		return 0, false, c.usageErrorf("--wait and --no-wait are mutually exclusive")
	case wait < 0:
		return 0, false, c.usageErrorf("invalid --wait %v: must not be negative", wait)
	case isSet && wait == 0:
		return 0, true, nil
	}
	return wait, noWait, nil
}

// printEmbargo explains the embargo of a new cluster. The earlier argument is the remaining embargo
// in the state from which the cluster starts.
func (c *cmdContext) printEmbargo(wait, earlier time.Duration) {
	switch {
	case wait == 0:
		c.Infof(
			"locks will be granted immediately after the start; " +
				"make sure that no holder of the old cluster is still running",
		)
	case wait == earlier:
		c.Infof("no locks will be granted for %v after the start: the wait of an earlier restore or recovery continues",
			apitypes.ApproxDuration(wait))
	case wait < lockd.DefaultWaitFor:
		c.Infof("no locks will be granted for %v after the start; a session of the old cluster with a longer TTL may "+
			"still rely on its locks then", apitypes.ApproxDuration(wait))
	default:
		c.Infof(
			"no locks will be granted for %v after the start, so that every session of the old cluster expires first",
			apitypes.ApproxDuration(wait),
		)
	}
	if wait < earlier {
		c.Infof("warning: this replaces the remaining %v of the wait from an earlier restore or recovery",
			apitypes.ApproxDuration(earlier))
	}
	if wait > 0 {
		c.Infof("to end the wait early once the cluster is running: lockd cluster end-wait")
	}
}

// printNextSteps explains how to start a restored or recovered cluster. If oldDir is not empty, it
// contains the old files.
func (c *cmdContext) printNextSteps(name, oldDir string) {
	if oldDir != "" {
		c.Infof("the old files are kept in %s", oldDir)
	}
	c.Infof("next, start %s with its usual configuration", name)
	c.Infof("then start the other nodes with their usual configuration and empty data directories")
}

func runSnapshotRestore(ctx context.Context, c *cmdContext) error {
	args, err := c.args("FILE")
	if err != nil {
		return err
	}
	options, err := c.restoreOptions()
	if err != nil {
		return err
	}
	bar := c.NewProgress("restoring")
	options.Snapshot, options.From = args[0], c.stdinIfDash(args[0])
	options.Progress = func(read, total int64) {
		fraction := -1.0
		if total > 0 {
			fraction = float64(read) / float64(total)
		}
		bar.Update(fraction, output.FormatBytes(read))
	}
	options.Confirm = func(r lockd.Restored) error {
		bar.Clear()
		c.Infof("%s contains incarnation %x at index %d, saved %s; its voters were %s",
			args[0], r.Incarnation, r.Index, formatSaveTime(r.Saved), strings.Join(r.Voters, ", "))
		if r.ReplacedCluster != "" {
			c.Infof("replacing node %s of cluster %s in %s", options.Name, r.ReplacedCluster, options.DataDir)
		}
		return nil
	}
	result, err := lockd.Restore(ctx, options)
	bar.Clear()
	if err != nil {
		return err
	}
	return c.printRestored(&options, &result)
}

func (c *cmdContext) printRestored(opts *lockd.RestoreOptions, result *lockd.Restored) error {
	c.warnIfLogUnreadable(result.SnapshotInfo)
	c.Warn(result.Warnings...)
	if c.JSON {
		return c.PrintJSON(struct {
			snapshotView
			DataDir string `json:"data_dir"`
			Before  string `json:"old_data_dir,omitempty"`
			Seed    uint64 `json:"tokens_above"`
			Wait    bool   `json:"waits"`
			WaitFor int64  `json:"wait_ms"`
		}{
			newSnapshotView(opts.Snapshot, result.SnapshotInfo), opts.DataDir, result.Before, result.Seed, result.Wait,
			apitypes.Milliseconds(result.WaitFor),
		})
	}
	c.Infof("restored %s into %s as node %s of a new cluster %q: %s, tokens above %d",
		opts.Snapshot, opts.DataDir, opts.Name, opts.ClusterName, output.Plural(result.Locks, "lock", "locks"),
		result.Seed)
	c.printEmbargo(result.WaitFor, result.GrantsIn)
	if result.WaitFor < locktable.MaxLeaseTTL {
		c.Infof("leases acquired or renewed after the snapshot are lost: their locks can be granted after " +
			"the wait, and only fencing tokens protect their resources")
	}
	c.printNextSteps(opts.Name, result.Before)
	return nil
}

func (c *cmdContext) restoreOptions() (opts lockd.RestoreOptions, err error) {
	settings, err := c.loadSettings()
	if err != nil {
		return opts, err
	}
	cfg, err := settings.ServerConfig()
	if err == nil {
		// Both settings are valid only with certificates, which a restore neither needs nor loads.
		cfg.AccessFile, cfg.TLSMode = "", ""
		err = cfg.Validate()
	}
	if err != nil {
		return opts, c.usageErrorf("%v", config.UseSettingNames(err))
	}
	opts = lockd.RestoreOptions{
		Name: cfg.Name, ClusterName: cfg.ClusterName, DataDir: cfg.DataDir,
		InitialCluster: cfg.InitialCluster, TokenFloor: cfg.TokenFloor, Replace: c.flags.Bool("replace"),
	}
	if c.Verbose {
		opts.Logger = slog.New(slog.NewTextHandler(c.Stderr, nil))
	}
	opts.WaitFor, opts.NoWait, err = c.embargo(cfg.NoWait)
	return opts, err
}
