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
		Name: "inspect", Usage: "check a saved state and tell what is in it", UsageText: "lockd snapshot inspect FILE",
		Description: "Reads all of the file, without a cluster. It may be the data directory of a node\nthat is stopped; - is standard input.\n\nExamples:\nlockd snapshot inspect lockd.snap\nlockd snapshot inspect lockd.snap -o json",
		Action:      p.action(inspectSnapshot),
	}
}

func restoreCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "restore", Usage: "start a new cluster from a snapshot", UsageText: "lockd snapshot restore FILE [flags]",
		Description: `Creates the data directory of the first node of a new cluster. Stop all nodes of
the old cluster, and run this command on any one of them. Then start that node
with its usual configuration, and the others with empty data directories.

FILE may be compressed with gzip, or be the data directory of a stopped node;
- is standard input. All sessions end, leases are kept, and every new token is
higher than all old ones.

` + waitHelp + `

A lease that was acquired or renewed after the snapshot was saved is unknown to
the new cluster. Its name can be granted when the wait ends, although its holder
may rely on it for up to 30 days. Only fencing tokens protect against that.

Examples:
lockd snapshot restore lockd.snap --name n1 --data-dir /var/lib/lockd
lockd snapshot restore lockd.snap --config /etc/lockd/lockd.yaml --replace`,
		Flags: append(settingFlags("name", "cluster-name", "data-dir", "initial-cluster", "token-floor", "no-wait"),
			configFlag(), waitFlag(),
			&cli.BoolFlag{Name: "replace", Usage: "replace the stopped node in the data directory, and keep its files"}),
		Action: p.action(restoreSnapshot),
	}
}

// waitHelp describes waitFlag.
const waitHelp = `Nothing is granted for ten minutes after the start, the maximum session TTL,
because a client may still rely on a lock of the old cluster. A longer wait that
remains from an earlier restore or recovery continues. --wait and --no-wait
replace both: use --wait 1m if no TTL exceeded a minute, and --no-wait if the
old cluster has been down for that long.`

func waitFlag() cli.Flag {
	return &cli.DurationFlag{Name: "wait", Usage: "grant nothing for this `TIME` after the start", DefaultText: "10m"}
}

// waitFor returns the wait that --wait and the no-wait setting request. Zero selects the default.
func (c *call) waitFor(noWait bool) (wait time.Duration, none bool, err error) {
	wait = c.flags.Duration("wait")
	switch given := c.flags.IsSet("wait"); {
	case given && noWait:
		return 0, false, c.usage("--wait and --no-wait exclude each other")
	case wait < 0:
		return 0, false, c.usage("--wait %v is negative", wait)
	case given && wait == 0:
		return 0, true, nil
	}
	return wait, noWait, nil
}

// sayWait prints the wait of a new cluster and what it protects. Earlier is the remainder of a wait
// in the state from which the cluster starts.
func (c *call) sayWait(wait, earlier time.Duration) {
	switch {
	case wait == 0:
		c.say("locks are granted immediately after the start: no holder of the old cluster may still be running")
	case wait == earlier:
		c.say("nothing is granted for %v after the start: the wait of an earlier restore or recovery continues",
			apitypes.About(wait))
	case wait < lockd.DefaultWaitFor:
		c.say("nothing is granted for %v after the start; a session of the old cluster with a longer TTL may "+
			"still rely on its locks then", apitypes.About(wait))
	default:
		c.say("nothing is granted for %v after the start: by then every session of the old cluster has ended",
			apitypes.About(wait))
	}
	if wait < earlier {
		c.say("warning: this replaces the remaining %v of the wait from an earlier restore or recovery",
			apitypes.About(earlier))
	}
	if wait > 0 {
		c.say("to end the wait early once the cluster runs: lockd cluster end-wait")
	}
}

// sayNextSteps prints how to start a restored or recovered cluster. Before is the directory that
// contains the old files, if any.
func (c *call) sayNextSteps(name, before string) {
	if before != "" {
		c.say("the old files are kept in %s", before)
	}
	c.say("next, start %s with its usual configuration", name)
	c.say("then start the other nodes with their usual configuration and empty data directories")
}

// warn prints warnings about the safety of a result. Unlike say, it ignores --quiet.
func (c *call) warn(warnings ...string) {
	for _, w := range warnings {
		fmt.Fprintln(c.err, "lockd: warning: "+plain(w))
	}
}

// warnOfLog prints a warning if the state of a data directory lacks the entries in its log.
func (c *call) warnOfLog(info lockd.SnapshotInfo) {
	if info.LogError != nil {
		c.warn(fmt.Sprintf("the log is unreadable, so changes after index %d are missing: %v",
			info.Index, info.LogError))
	}
}

// settingFlags are flags for some of the settings of a node.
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

// snapshotShown is what is told of a saved state.
type snapshotShown struct {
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
	GrantsIn    int64    `json:"grants_in_ms,omitempty"` // remaining wait of an earlier restore or recovery
}

func shownSnapshot(file string, i lockd.SnapshotInfo) snapshotShown {
	return snapshotShown{
		file, i.Bytes, apitypes.Moment(i.Saved), i.Index, i.Term, i.Records, i.Locks, i.Sessions, apitypes.Milliseconds(i.Clock), i.Token,
		hex.EncodeToString(i.Incarnation[:]), append([]string{}, i.Voters...), apitypes.Milliseconds(i.GrantsIn),
	}
}

func inspectSnapshot(_ context.Context, c *call) error {
	args, err := c.args("FILE")
	if err != nil {
		return err
	}
	var info lockd.SnapshotInfo
	if in := c.piped(args[0]); in != nil {
		info, err = lockd.InspectFrom(in)
	} else {
		info, err = lockd.Inspect(args[0])
	}
	if err != nil {
		return err
	}
	c.warnOfLog(info)
	if c.json {
		return c.printJSON(shownSnapshot(args[0], info))
	}
	l := c.list("WHAT", "VALUE")
	for _, row := range [][2]string{
		{"file", args[0] + ", " + megabytes(info.Bytes) + ", whole"},
		{"saved", savedAt(info.Saved)},
		{"as of", fmt.Sprintf("index %d, term %d", info.Index, info.Term)},
		{"locks", strconv.Itoa(info.Locks)},
		{"sessions", strconv.Itoa(info.Sessions)},
		{"newest token", strconv.FormatUint(info.Token, 10)},
		{"cluster time", apitypes.About(info.Clock)},
		{"incarnation", hex.EncodeToString(info.Incarnation[:])},
		{"wait left", waitLeft(info.GrantsIn)},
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

func waitLeft(d time.Duration) string {
	if d == 0 {
		return "none"
	}
	return apitypes.About(d)
}

func savedAt(t time.Time) string {
	if t.IsZero() {
		return "-"
	}
	return t.Local().Format(time.DateTime)
}

// piped returns standard input if a file is named -, else nil.
func (c *call) piped(file string) *os.File {
	if file == "-" {
		return c.in
	}
	return nil
}

func restoreSnapshot(ctx context.Context, c *call) error {
	args, err := c.args("FILE")
	if err != nil {
		return err
	}
	options, err := c.restoreOptions()
	if err != nil {
		return err
	}
	bar := c.progress("restoring")
	options.Snapshot, options.From = args[0], c.piped(args[0])
	options.Progress = func(read, total int64) {
		part := -1.0
		if total > 0 {
			part = float64(read) / float64(total)
		}
		bar.show(part, megabytes(read))
	}
	options.Confirm = func(r lockd.Restored) error {
		bar.end()
		c.say("%s contains incarnation %x at index %d, saved %s; its voters were %s",
			args[0], r.Incarnation, r.Index, savedAt(r.Saved), strings.Join(r.Voters, ", "))
		if r.ReplacedCluster != "" {
			c.say("replacing node %s of cluster %s in %s", options.Name, r.ReplacedCluster, options.DataDir)
		}
		return nil
	}
	done, err := lockd.Restore(ctx, options)
	bar.end()
	if err != nil {
		return err
	}
	return c.printRestored(&options, &done)
}

func (c *call) printRestored(o *lockd.RestoreOptions, done *lockd.Restored) error {
	c.warnOfLog(done.SnapshotInfo)
	c.warn(done.Warnings...)
	if c.json {
		return c.printJSON(struct {
			snapshotShown
			DataDir string `json:"data_dir"`
			Before  string `json:"old_data_dir,omitempty"`
			Seed    uint64 `json:"tokens_above"`
			Wait    bool   `json:"waits"`
			WaitFor int64  `json:"wait_ms"`
		}{
			shownSnapshot(o.Snapshot, done.SnapshotInfo), o.DataDir, done.Before, done.Seed, done.Wait,
			apitypes.Milliseconds(done.WaitFor),
		})
	}
	c.say("restored %s into %s as node %s of a new cluster %q: %s, tokens above %d",
		o.Snapshot, o.DataDir, o.Name, o.ClusterName, plural(done.Locks, "lock", "locks"), done.Seed)
	c.sayWait(done.WaitFor, done.GrantsIn)
	if done.WaitFor < locktable.LeaseMax {
		c.say("leases taken or renewed since it was saved are not known: their names can be granted after " +
			"the wait, and only fencing tokens protect their resources")
	}
	c.sayNextSteps(o.Name, done.Before)
	return nil
}

func (c *call) restoreOptions() (o lockd.RestoreOptions, err error) {
	settings, err := c.settings()
	if err != nil {
		return o, err
	}
	config, err := settings.config()
	if err == nil {
		// Both settings are valid only with certificates, which a restore neither needs nor loads.
		config.AccessFile, config.TLSMode = "", ""
		err = config.Validate()
	}
	if err != nil {
		return o, c.usage("%v", asWritten(err))
	}
	o = lockd.RestoreOptions{
		Name: config.Name, ClusterName: config.ClusterName, DataDir: config.DataDir,
		InitialCluster: config.InitialCluster, TokenFloor: config.TokenFloor, Replace: c.flags.Bool("replace"),
	}
	if c.verbose {
		o.Logger = slog.New(slog.NewTextHandler(c.err, nil))
	}
	o.WaitFor, o.NoWait, err = c.waitFor(config.NoWait)
	return o, err
}
