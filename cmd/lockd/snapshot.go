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
		Name: "snapshot", Category: groupOperate, Usage: "save, inspect or restore the state of a cluster", UsageText: "lockd snapshot COMMAND",
		Description: "Examples:\nlockd snapshot save lockd.snap\nlockd snapshot inspect lockd.snap",
		Subcommands: []*cli.Command{
			saveCommand(p), inspectCommand(p), restoreCommand(p),
		},
	}
}

func saveCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "save", Usage: "save the state of a running cluster to a file",
		UsageText: "lockd snapshot save FILE [flags]",
		Description: `The snapshot includes every change that was acknowledged before the command
started. The command fails if the node cannot confirm that with a leader.
--stale saves the node's local state instead, which may be of any age.

The snapshot is written to a temporary file, verified and then renamed. - is
standard output.

Examples:
lockd snapshot save lockd-$(date +%F).snap -e n1,n2,n3
lockd snapshot save survivor.snap --stale --http n1:7403`,
		Flags: []cli.Flag{
			httpFlag(), &cli.BoolFlag{Name: "stale", Usage: "save the node's local state, even if it lacks changes"},
		},
		Action: p.action(saveSnapshot),
	}
}

// saved is the JSON output of snapshot save.
type saved struct {
	File  string `json:"file"`
	Bytes int64  `json:"bytes"`
	Took  int64  `json:"took_ms"`
	Index uint64 `json:"index"`
	Stale bool   `json:"stale"`

	Cluster string `json:"cluster"` // ID
	Node    string `json:"node"`
}

func saveSnapshot(ctx context.Context, c *call) error {
	args, err := c.args("FILE")
	if err != nil {
		return err
	}
	start := time.Now()
	result := saved{File: args[0], Stale: c.flags.Bool("stale")}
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
	took := time.Since(start)
	result.Took, result.Cluster, result.Node = apitypes.Milliseconds(took), c.target.status.Cluster, c.target.status.Node
	if c.json && result.File != "-" {
		return c.printJSON(result)
	}
	c.say("saved %s from %s: index %d, %s in %s",
		result.File, c.target, result.Index, megabytes(result.Bytes), apitypes.About(took))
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
	// Some systems cannot sync a directory, and a drop box cannot be opened.
	if dir, err := os.Open(filepath.Dir(name)); err == nil {
		_, _ = dir.Sync(), dir.Close()
	}
	return nil
}
