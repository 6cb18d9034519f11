package main

import (
	"context"
	"encoding/hex"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/lockd"
	"github.com/lockd/lockd/lockd/locktable"
)

func inspectCommand(p *program) *cli.Command {
	return &cli.Command{
		Name:      "inspect",
		Usage:     "Verify a snapshot and summarize its contents",
		UsageText: "lockd snapshot inspect FILE",
		Description: `Reads and verifies the whole file. No cluster is needed. FILE may also be the
data directory of a stopped node, or - for standard input.

Examples:
lockd snapshot inspect lockd.snap
lockd snapshot inspect lockd.snap -o json`,
		Action: p.action(runSnapshotInspect),
	}
}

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
			settingFlags("name", "cluster-name", "data-dir", "initial-cluster", "token-floor", "no-wait"),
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
		c.say(
			"locks will be granted immediately after the start; make sure that no holder of the old cluster is still running",
		)
	case wait == earlier:
		c.say("no locks will be granted for %v after the start: the wait of an earlier restore or recovery continues",
			apitypes.About(wait))
	case wait < lockd.DefaultWaitFor:
		c.say("no locks will be granted for %v after the start; a session of the old cluster with a longer TTL may "+
			"still rely on its locks then", apitypes.About(wait))
	default:
		c.say("no locks will be granted for %v after the start, so that every session of the old cluster expires first",
			apitypes.About(wait))
	}
	if wait < earlier {
		c.say("warning: this replaces the remaining %v of the wait from an earlier restore or recovery",
			apitypes.About(earlier))
	}
	if wait > 0 {
		c.say("to end the wait early once the cluster is running: lockd cluster end-wait")
	}
}

// printNextSteps explains how to start a restored or recovered cluster. If oldDir is not empty, it
// contains the old files.
func (c *cmdContext) printNextSteps(name, oldDir string) {
	if oldDir != "" {
		c.say("the old files are kept in %s", oldDir)
	}
	c.say("next, start %s with its usual configuration", name)
	c.say("then start the other nodes with their usual configuration and empty data directories")
}

// Warn prints warnings about the safety of a result. Unlike Infof, it ignores Quiet.
func (c *cmdContext) warn(warnings ...string) {
	for _, w := range warnings {
		fmt.Fprintln(c.err, "lockd: warning: "+plain(w))
	}
}

// warnIfLogUnreadable prints a warning if the state of a data directory lacks the entries in its
// log.
func (c *cmdContext) warnIfLogUnreadable(info lockd.SnapshotInfo) {
	if info.LogError != nil {
		c.warn(fmt.Sprintf("the log is unreadable, so changes after index %d are missing: %v",
			info.Index, info.LogError))
	}
}

// Flags returns the flags for the named settings, without help categories.
func settingFlags(names ...string) (flags []cli.Flag) {
	defaults := defaultSettings()
	for _, s := range everySetting() {
		if slices.Contains(names, s.name) {
			s.category = ""
			flags = append(flags, s.flag(defaults))
		}
	}
	return flags
}

// snapshotView is the JSON output of "lockd snapshot inspect".
type snapshotView struct {
	File        string   `json:"file"`
	Bytes       int64    `json:"bytes"`
	Saved       string   `json:"saved_at"`
	Index       uint64   `json:"index"`
	Term        uint64   `json:"term"`
	Records     int      `json:"records"`
	Locks       int      `json:"locks"`
	Sessions    int      `json:"sessions"`
	Clock       int64    `json:"cluster_time_ms"`
	Token       uint64   `json:"newest_token"`
	Incarnation string   `json:"incarnation"`
	Voters      []string `json:"voters"`
	// GrantsIn is the remaining embargo of an earlier restore or recovery.
	GrantsIn int64 `json:"grants_in_ms,omitempty"`
}

func newSnapshotView(file string, info lockd.SnapshotInfo) snapshotView {
	return snapshotView{
		file,
		info.Bytes,
		apitypes.Moment(info.Saved),
		info.Index,
		info.Term,
		info.Records,
		info.Locks,
		info.Sessions,
		apitypes.Milliseconds(info.Clock),
		info.Token,
		hex.EncodeToString(info.Incarnation[:]),
		append([]string{},
			info.Voters...),
		apitypes.Milliseconds(info.GrantsIn),
	}
}

func runSnapshotInspect(_ context.Context, c *cmdContext) error {
	args, err := c.args("FILE")
	if err != nil {
		return err
	}
	var info lockd.SnapshotInfo
	if in := c.stdinIfDash(args[0]); in != nil {
		info, err = lockd.InspectFrom(in)
	} else {
		info, err = lockd.Inspect(args[0])
	}
	if err != nil {
		return err
	}
	c.warnIfLogUnreadable(info)
	if c.json {
		return c.printJSON(newSnapshotView(args[0], info))
	}
	l := c.list("FIELD", "VALUE")
	for _, row := range [][2]string{
		{"file", args[0] + ", " + megabytes(info.Bytes) + ", verified"},
		{"saved", formatSaveTime(info.Saved)},
		{"as of", fmt.Sprintf("index %d, term %d", info.Index, info.Term)},
		{"locks", strconv.Itoa(info.Locks)},
		{"sessions", strconv.Itoa(info.Sessions)},
		{"newest token", strconv.FormatUint(info.Token, 10)},
		{"cluster time", apitypes.About(info.Clock)},
		{"incarnation", hex.EncodeToString(info.Incarnation[:])},
		{"embargo", formatEmbargo(info.GrantsIn)},
	} {
		if err := l.add(nil, row[0], row[1]); err != nil {
			return err
		}
	}
	for _, v := range info.Voters {
		if err := l.add(nil, "voter", v); err != nil {
			return err
		}
	}
	return l.end()
}

func formatEmbargo(d time.Duration) string {
	if d == 0 {
		return "none"
	}
	return apitypes.About(d)
}

func formatSaveTime(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format(time.DateTime)
}

// stdinIfDash returns standard input if file is "-", and nil otherwise.
func (c *cmdContext) stdinIfDash(file string) *os.File {
	if file == "-" {
		return c.in
	}
	return nil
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
	bar := c.progress("restoring")
	options.Snapshot, options.From = args[0], c.stdinIfDash(args[0])
	options.Progress = func(read, total int64) {
		fraction := -1.0
		if total > 0 {
			fraction = float64(read) / float64(total)
		}
		bar.show(fraction, megabytes(read))
	}
	options.Confirm = func(r lockd.Restored) error {
		bar.end()
		c.say("%s contains incarnation %x at index %d, saved %s; its voters were %s",
			args[0], r.Incarnation, r.Index, formatSaveTime(r.Saved), strings.Join(r.Voters, ", "))
		if r.ReplacedCluster != "" {
			c.say("replacing node %s of cluster %s in %s", options.Name, r.ReplacedCluster, options.DataDir)
		}
		return nil
	}
	result, err := lockd.Restore(ctx, options)
	bar.end()
	if err != nil {
		return err
	}
	return c.printRestored(&options, &result)
}

func (c *cmdContext) printRestored(opts *lockd.RestoreOptions, result *lockd.Restored) error {
	c.warnIfLogUnreadable(result.SnapshotInfo)
	c.warn(result.Warnings...)
	if c.json {
		return c.printJSON(struct {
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
	c.say("restored %s into %s as node %s of a new cluster %q: %s, tokens above %d",
		opts.Snapshot, opts.DataDir, opts.Name, opts.ClusterName, plural(result.Locks, "lock", "locks"), result.Seed)
	c.printEmbargo(result.WaitFor, result.GrantsIn)
	if result.WaitFor < locktable.LeaseMax {
		c.say("leases acquired or renewed after the snapshot are lost: their locks can be granted after " +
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
	config, err := settings.config()
	if err == nil {
		// Both settings are valid only with certificates, which a restore neither needs nor loads.
		config.AccessFile, config.TLSMode = "", ""
		err = config.Validate()
	}
	if err != nil {
		return opts, c.usageErrorf("%v", asWritten(err))
	}
	opts = lockd.RestoreOptions{
		Name: config.Name, ClusterName: config.ClusterName, DataDir: config.DataDir,
		InitialCluster: config.InitialCluster, TokenFloor: config.TokenFloor, Replace: c.flags.Bool("replace"),
	}
	if c.verbose {
		opts.Logger = slog.New(slog.NewTextHandler(c.err, nil))
	}
	opts.WaitFor, opts.NoWait, err = c.embargo(config.NoWait)
	return opts, err
}
