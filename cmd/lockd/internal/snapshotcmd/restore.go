package snapshotcmd

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/datadir"
	"github.com/lockd/lockd/cmd/lockd/internal/grouprestore"
	"github.com/lockd/lockd/cmd/lockd/internal/localnode"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/cmd/lockd/internal/snapfile"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/storage/nodestore"
	"github.com/lockd/lockd/lockd"
)

func restoreCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name:      "restore",
		Usage:     "Restore a snapshot into a new cluster",
		UsageText: "lockd snapshot restore FILE [flags]",
		Description: `Creates the data directory for the first node of a new cluster. Stop all nodes
of the old cluster, and run this command on the host of any one node. Then start
that node with its usual configuration. Run 'lockd cluster reset-node' for each
of the other nodes, and start them.

FILE is a snapshot file, which may be compressed with gzip, or the data
directory of a stopped node. Use - as FILE to read standard input.

The node with the alphabetically first name in --initial-cluster creates the
cluster together with the other listed nodes. If you restore that node, the
cluster therefore starts only when all of them run with empty data directories.
If one of them is unavailable, restore another node, which starts alone.

A restore ends all sessions and keeps the leases and keys in the snapshot. If
the clocks are correct, every new fencing token is higher than all tokens of the
old cluster. If that cluster warned that its tokens were ahead of the clock,
pass the --token-floor from the warning.

` + datadir.EmbargoHelp + `

--group is for nodes that all run this command before every start, as the pods
of the Helm chart do. The first node verifies the snapshot and waits until all
nodes run the command. It then restores the snapshot, and the other nodes empty
their data directories. Later runs with the same --group-dir change nothing.

Examples:
# Stop all nodes of the old cluster first.
lockd snapshot restore lockd.snap --name n1 --data-dir /var/lib/lockd
lockd snapshot restore lockd.snap --config /etc/lockd/lockd.yaml --replace`,
		Flags: append(
			config.Flags("name", "cluster-name", "data-dir", "initial-cluster", "token-floor", "no-wait"),
			localnode.ConfigFlag(),
			datadir.EmbargoFlag(),
			&cli.BoolFlag{
				Name: "replace",
				Usage: "Restore even if the data directory contains a stopped node's data. The old data is kept as " +
					"a backup",
			},
			&cli.BoolFlag{Name: "latest", Usage: `Restore the latest snapshot in FILE, a directory of "save --keep"`},
			&cli.StringSliceFlag{Name: "group", Usage: "Restore once for all nodes with these `NAMES`"},
			&cli.StringFlag{Name: "group-dir", Usage: "New `DIR` for this restore, shared by the nodes of --group"},
		),
		Action: action(p, runSnapshotRestore),
	}
}

func runSnapshotRestore(ctx context.Context, c *cmdContext) error {
	args, err := c.Args("FILE")
	if err != nil {
		return err
	}
	options, err := c.restoreOptions()
	if err != nil {
		return err
	}
	options.Snapshot = args[0]
	group := grouprestore.Group{
		Dir: c.Flags.String("group-dir"), Nodes: c.Flags.StringSlice("group"),
		Name: options.Name, DataDir: options.DataDir, Logf: c.Infof,
	}
	if !c.Flags.IsSet("group") && !c.Flags.IsSet("group-dir") {
		return c.restore(ctx, &options, func() error { return nil })
	}
	if group.Dir == "" || len(group.Nodes) == 0 || !options.Replace {
		return c.UsageErrorf("a restore of a group requires --group, --group-dir and --replace")
	}
	return group.Run(ctx, func(emptyOthers func() error) error { return c.restore(ctx, &options, emptyOthers) })
}

// restore restores a snapshot and prints the result. It calls confirm when the snapshot has been
// verified and the data directory is still unchanged.
func (c *cmdContext) restore(ctx context.Context, options *lockd.RestoreOptions, confirm func() error) (err error) {
	if c.Flags.Bool("latest") {
		if options.Snapshot, err = snapfile.Latest(options.Snapshot); err != nil {
			return err
		}
	}
	options.From = c.stdinIfDash(options.Snapshot)
	if options.From == nil {
		// Open the file before the user changes, because it may be readable only by root.
		if options.From, err = os.Open(options.Snapshot); err != nil {
			return fmt.Errorf("restore: %w", err)
		}
		defer func() { _ = options.From.Close() }() // read only
	}
	if !c.Flags.IsSet("group") { // otherwise root has already created files in the group's directory
		datadir.ActAsOwner(c.Context, options.DataDir, func() error { return checkSourceAccess(options.From) })
	}
	progress := c.NewProgress("restoring")
	options.Progress = func(bytesRead, totalBytes int64) {
		fraction := -1.0
		if totalBytes > 0 {
			fraction = float64(bytesRead) / float64(totalBytes)
		}
		progress.Update(fraction, output.FormatBytes(bytesRead))
	}
	options.Confirm = func(r lockd.Restored) error {
		progress.Clear()
		c.Infof("%s is a snapshot of cluster incarnation %x at log index %d, saved %s; the voters were %s",
			options.Snapshot, r.Incarnation, r.Index, formatSaveTime(r.SnapshotInfo),
			strings.Join(r.Voters, ", "))
		if r.ReplacedCluster != "" {
			c.Infof("replacing node %s of cluster %s in %s", options.Name, r.ReplacedCluster, options.DataDir)
		}
		return confirm()
	}
	result, err := lockd.Restore(ctx, *options)
	progress.Clear()
	if err != nil {
		return err
	}
	return c.printRestored(options, &result)
}

// checkSourceAccess returns an error if source is a data directory that this process cannot use.
func checkSourceAccess(source *os.File) error {
	info, err := source.Stat()
	if err != nil || !info.IsDir() {
		return err
	}
	if nodestore.CheckOwners(source.Name()) != nil {
		return fmt.Errorf("%s has files of another user", source.Name())
	}
	return datadir.CheckReadable(source.Name())
}

func (c *cmdContext) printRestored(opts *lockd.RestoreOptions, result *lockd.Restored) error {
	oldDataDir, tokenSeed := result.ArchiveDir, result.Seed
	c.warnIfLogUnreadable(result.SnapshotInfo)
	c.Warn(result.Warnings...)
	datadir.WarnIfClockUnsynchronized(c.Context, opts.TokenFloor)
	if c.JSON {
		datadir.PrintEmbargo(c.Context, result.WaitFor, result.RemainingEmbargo, result.LongestTTL)
		return c.PrintJSON(struct {
			snapshotView
			DataDir       string `json:"data_dir"`
			OldDataDir    string `json:"old_data_dir,omitempty"`
			TokenSeed     uint64 `json:"tokens_above"`
			HasEmbargo    bool   `json:"waits"`
			EmbargoMillis int64  `json:"wait_ms"`
		}{
			newSnapshotView(opts.Snapshot, result.SnapshotInfo), opts.DataDir, oldDataDir, tokenSeed, result.Wait,
			apitypes.Milliseconds(result.WaitFor),
		})
	}
	c.Infof("restored %s into %s as node %s of a new cluster %q with %s; new fencing tokens start above %d",
		opts.Snapshot, opts.DataDir, opts.Name, opts.ClusterName, output.Plural(result.Locks, "lock", "locks"),
		tokenSeed)
	datadir.PrintEmbargo(c.Context, result.WaitFor, result.RemainingEmbargo, result.LongestTTL)
	datadir.WarnAboutKeysWithoutExpiry(c.Context, result.KeysWithoutExpiry)
	if !c.Flags.IsSet("group") {
		datadir.PrintNextSteps(c.Context, opts.Name, oldDataDir)
	} else if oldDataDir != "" {
		c.Infof("the old files are kept in %s", oldDataDir)
	}
	return nil
}

func (c *cmdContext) restoreOptions() (opts lockd.RestoreOptions, err error) {
	settings, err := localnode.From(c.Context).LoadSettings()
	if err != nil {
		return opts, err
	}
	cfg, err := settings.ServerConfig()
	if err == nil {
		// Validate rejects an access file or a TLS mode if no certificates are loaded. A restore
		// loads no certificates, so clear those two settings.
		cfg.AccessFile, cfg.TLSMode = "", ""
		err = cfg.Validate()
	}
	if err != nil {
		return opts, c.UsageErrorf("%v", config.UseSettingNames(err))
	}
	opts = lockd.RestoreOptions{
		Name: cfg.Name, ClusterName: cfg.ClusterName, DataDir: cfg.DataDir,
		InitialCluster: cfg.InitialCluster, TokenFloor: cfg.TokenFloor, Replace: c.Flags.Bool("replace"),
	}
	if c.Verbose {
		opts.Logger = slog.New(slog.NewTextHandler(c.Stderr, nil))
	}
	opts.WaitFor, opts.NoWait, err = datadir.ParseEmbargo(c.Context, cfg.NoWait)
	return opts, err
}
