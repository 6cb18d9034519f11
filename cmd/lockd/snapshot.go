package main

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/internal/protocol/apitypes"
)

const defaultHTTPPort = "7403"

func (p *program) snapshotCommand() *cli.Command {
	return &cli.Command{
		Name:        "snapshot",
		Category:    groupCluster,
		Usage:       "Back up, inspect and restore the cluster state",
		UsageText:   "lockd snapshot COMMAND",
		Description: "Examples:\nlockd snapshot save lockd.snap\nlockd snapshot inspect lockd.snap",
		Subcommands: []*cli.Command{
			saveCommand(p), inspectCommand(p), restoreCommand(p),
		},
	}
}

func saveCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "save", Usage: "Save a snapshot of a running cluster",
		UsageText: "lockd snapshot save FILE [flags]",
		Description: `The snapshot is linearizable: it includes every change that was acknowledged
before the command started. The command fails if the node cannot confirm that
with the leader. --stale saves the node's local state instead, which may be
arbitrarily old.

The snapshot is written to a temporary file, verified and then renamed. Use - as
FILE to write to standard output.

Examples:
lockd snapshot save lockd-$(date +%F).snap -e n1,n2,n3
lockd snapshot save survivor.snap --stale --http n1:7403`,
		Flags: []cli.Flag{
			httpFlag(), &cli.BoolFlag{Name: "stale", Usage: "Save the node's local state, even if it is outdated"},
		},
		Action: p.action(runSnapshotSave),
	}
}

// saveResult is the JSON output of "lockd snapshot save".
type saveResult struct {
	File  string `json:"file"`
	Bytes int64  `json:"bytes"`
	Took  int64  `json:"took_ms"`
	Index uint64 `json:"index"`
	Stale bool   `json:"stale"`

	Cluster string `json:"cluster"` // cluster ID
	Node    string `json:"node"`
}

func runSnapshotSave(ctx context.Context, c *cmdContext) error {
	args, err := c.args("FILE")
	if err != nil {
		return err
	}
	start := time.Now()
	result := saveResult{File: args[0], Stale: c.flags.Bool("stale")}
	download := func(w io.Writer) (err error) {
		result.Index, result.Bytes, err = c.downloadSnapshot(ctx, w, result.Stale)
		return err
	}
	if result.File == "-" {
		err = download(c.out)
	} else {
		err = writeAtomically(result.File, download)
	}
	if err != nil {
		return err
	}
	if result.Stale {
		c.warn("this snapshot is the node's local state and may lack acknowledged changes")
	}
	elapsed := time.Since(start)
	result.Took, result.Cluster, result.Node = apitypes.Milliseconds(
		elapsed,
	), c.target.status.Cluster, c.target.status.Node
	if c.json && result.File != "-" {
		return c.printJSON(result)
	}
	c.say("saved %s from %s: index %d, %s in %s",
		result.File, c.target, result.Index, megabytes(result.Bytes), apitypes.About(elapsed))
	return nil
}

// writeAtomically creates or replaces a file with the output of write. The file gets its name only
// when it is complete and durable.
func writeAtomically(name string, write func(io.Writer) error) error {
	f, err := os.CreateTemp(filepath.Dir(name), filepath.Base(name)+".part-")
	if err != nil {
		return err
	}
	if err = write(f); err == nil {
		err = f.Sync()
	}
	if err = errors.Join(err, f.Close()); err == nil {
		err = os.Rename(f.Name(), name)
	}
	if err != nil {
		return errors.Join(err, os.Remove(f.Name()))
	}
	// Syncing the directory is best effort: some systems do not support it, and the directory may
	// be write-only.
	if dir, err := os.Open(filepath.Dir(name)); err == nil {
		_, _ = dir.Sync(), dir.Close()
	}
	return nil
}
