package snapshotcmd

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/command"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/cmd/lockd/internal/snapfile"
	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/frontend/apitypes"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/lockd"
)

func saveCommand(p *command.Program) *cli.Command {
	return &cli.Command{
		Name: "save", Usage: "Save a snapshot of a running cluster",
		UsageText: "lockd snapshot save FILE [flags]\nlockd snapshot save --keep N DIR [flags]",
		Description: `The snapshot is linearizable: it includes every change that was acknowledged
before the command started. If a node cannot provide such a snapshot, the
command tries the other nodes, unless --http selects one. --stale saves a node's
local state instead, which may be arbitrarily old.

The snapshot is written to a temporary file, verified and then renamed. Use - as
FILE to write to a pipe. Do not redirect the output to an existing backup: the
shell empties that file even if the command fails.

With --keep, the command adds a file to DIR and then removes all but the last N
verified snapshots of the same cluster. It never removes other files. Without an
address, it uses the node that LOCKD_CONFIG or LOCKD_LISTEN_HTTP configures.

Examples:
lockd snapshot save lockd.snap -e n1,n2,n3
lockd snapshot save --keep 24 /var/backups/lockd
lockd snapshot save survivor.snap --stale --http n1:7403`,
		Flags: []cli.Flag{
			command.HTTPFlag(),
			&cli.BoolFlag{Name: "stale", Usage: "Save the node's local state, even if it is outdated"},
			&cli.IntFlag{Name: "keep", Usage: "Save into a directory, and keep the last `N` snapshots there"},
		},
		Action: action(p, runSnapshotSave),
	}
}

// saveResult is the JSON output of "lockd snapshot save".
type saveResult struct {
	File          string `json:"file"`
	Bytes         int64  `json:"bytes"`
	ElapsedMillis int64  `json:"took_ms"`
	Index         uint64 `json:"index"`
	Stale         bool   `json:"stale"`

	Cluster string   `json:"cluster"` // cluster ID
	Node    string   `json:"node"`
	Removed []string `json:"removed,omitempty"` // files that --keep has pruned
}

func runSnapshotSave(ctx context.Context, c *cmdContext) error {
	path, err := c.saveDestination()
	if err != nil {
		return err
	}
	if err := c.admin.Select(ctx, adminclient.PurposeBackup); err != nil {
		return err
	}
	start := time.Now()
	keep := c.Flags.Int("keep")
	result := saveResult{File: path, Stale: c.Flags.Bool("stale")}
	if keep > 0 {
		// Report the attempt first, because a run can also hang or be killed. If the node is
		// unavailable or denies access, the download reports that.
		_, _ = c.admin.Fetch(ctx, http.MethodPost, admin.PathAttempted, []byte("{}"))
	}
	var added snapfile.File
	err = c.admin.WithFallback(ctx, adminclient.PurposeBackup, func() (canRetry bool, err error) {
		download := func(w io.Writer) (err error) {
			t, out := &teeReader{}, &countingWriter{dst: w}
			err = checkpoint.WriteDated(out, time.Now, func(stream io.Writer) (err error) {
				t.dst = stream
				result.Index, err = c.downloadSnapshot(ctx, t, result.Stale)
				return err
			})
			result.Bytes = out.size
			// Another node does not help with a local error, and cannot continue a partial stream.
			code, _ := exit.Status(err)
			canRetry = err != nil && code != exit.Denied && out.err == nil && (path != "-" || t.size == 0)
			return err
		}
		switch {
		case keep > 0:
			added, err = snapfile.Add(path, time.Now(), download)
			result.File = added.Path
		case path == "-":
			err = download(c.Stdout)
		default:
			err = snapfile.Write(path, download)
		}
		return canRetry, err
	})
	if err != nil {
		return err
	}
	if result.Stale {
		c.Warn("this snapshot is the node's local state and may lack acknowledged changes")
	}
	if keep > 0 {
		c.reportBackup(ctx, added)
		if result.Removed, err = snapfile.Prune(added, keep, c.Warn); err != nil {
			return fmt.Errorf("saved %s, but cannot remove old snapshots: %w", result.File, err)
		}
	}
	return c.printSaveResult(result, time.Since(start))
}

// reportBackup notifies the selected node of a stored backup, for its metrics. A failure is only a
// warning, because the backup itself has succeeded.
func (c *cmdContext) reportBackup(ctx context.Context, f snapfile.File) {
	body, err := json.Marshal(admin.StoredSnapshot{Incarnation: f.Incarnation})
	if err == nil {
		_, err = c.admin.Fetch(ctx, http.MethodPost, admin.PathStored, body)
	}
	if err != nil {
		c.Warn(fmt.Sprintf("%s has not recorded the backup: %v", c.admin.Target, err))
	}
}

// saveDestination returns the argument of "lockd snapshot save", and checks it against the flags.
func (c *cmdContext) saveDestination() (string, error) {
	if !c.Flags.IsSet("keep") {
		args, err := c.Args("FILE")
		if err != nil {
			return "", err
		}
		if info, err := os.Lstat(args[0]); err == nil && info.IsDir() && args[0] != "-" {
			return "", fmt.Errorf("%s is a directory: name a file, or pass --keep N", args[0])
		}
		return args[0], nil
	}
	args, err := c.Args("DIR")
	switch {
	case err != nil:
		return "", err
	case c.Flags.Int("keep") < 1:
		return "", c.UsageErrorf("invalid --keep %d: the minimum is 1", c.Flags.Int("keep"))
	case c.Flags.Bool("stale"):
		return "", c.UsageErrorf("--keep cannot be combined with --stale: save a stale snapshot to its own file")
	case args[0] == "-":
		return "", c.UsageErrorf("--keep requires a directory, not standard output")
	}
	if info, err := os.Stat(args[0]); err == nil && !info.IsDir() {
		return "", c.UsageErrorf("--keep requires a directory, but %s is a file", args[0])
	}
	return args[0], nil
}

func (c *cmdContext) printSaveResult(result saveResult, elapsed time.Duration) error {
	result.ElapsedMillis = apitypes.Milliseconds(elapsed)
	result.Cluster, result.Node = c.admin.Target.Status.Cluster, c.admin.Target.Status.Node
	if c.JSON && result.File != "-" {
		return c.PrintJSON(result)
	}
	c.Infof("saved %s from %s: index %d, %s in %s",
		result.File, c.admin.Target, result.Index, output.FormatBytes(result.Bytes), textvalue.ApproxDuration(elapsed))
	for _, path := range result.Removed {
		c.Infof("removed %s", path)
	}
	return nil
}

const (
	pathSnapshot = "/snapshot"
	staleHint    = "use another node, or accept missing changes with --stale"

	snapshotIdleTimeout = time.Minute // maximum time without data during a transfer
)

// downloadSnapshot reads a snapshot from the selected node through t, and verifies the checksum. It
// returns the index of the last entry.
func (c *cmdContext) downloadSnapshot(ctx context.Context, t *teeReader, stale bool) (index uint64, err error) {
	path := pathSnapshot
	if stale {
		path += "?stale=true"
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	response, err := c.admin.Send(ctx, c.admin.Target, http.MethodGet, path, nil)
	if err != nil {
		return 0, err
	}
	defer func() { _ = response.Body.Close() }()
	host := response.Request.URL.Host
	if response.StatusCode != http.StatusOK {
		reason, _ := io.ReadAll(io.LimitReader(response.Body, adminclient.MaxErrorBody))
		return 0, fmt.Errorf("get a snapshot from %s: %s: %s",
			host, response.Status, strings.TrimSpace(string(reason)))
	}
	if !stale && response.Header.Get(admin.HeaderConsistency) != admin.Linearizable {
		return 0, &exit.Error{Code: exit.Failure, Hint: staleHint, Err: fmt.Errorf("%s: %w", host, lockd.ErrStale)}
	}
	t.src = response.Body
	t.bar = c.NewProgress("saving")
	t.abort = cancel
	defer t.bar.Clear()
	header, err := checkpoint.Verify(bufio.NewReaderSize(t, 256<<10))
	switch {
	case t.writeErr != nil:
		return 0, t.writeErr
	case err != nil:
		return 0, fmt.Errorf("the snapshot from %s is incomplete or corrupt after %s: %w",
			host, output.FormatBytes(t.size), err)
	}
	return uint64(header.Index), nil
}

// countingWriter records the number of bytes written and the result of the last write.
type countingWriter struct {
	dst  io.Writer
	size int64
	err  error
}

func (w *countingWriter) Write(b []byte) (n int, _ error) {
	n, w.err = w.dst.Write(b)
	w.size += int64(n)
	return n, w.err
}

// teeReader copies the data that it reads to a writer. It also shows the progress and aborts a
// stalled download.
type teeReader struct {
	src   io.Reader
	dst   io.Writer
	bar   *output.Progress
	abort context.CancelCauseFunc // interrupts a read

	size     int64
	writeErr error
}

var errStalled = errors.New("the node has sent no data for " + snapshotIdleTimeout.String())

func (t *teeReader) Read(b []byte) (int, error) {
	stallTimer := time.AfterFunc(snapshotIdleTimeout, func() { t.abort(errStalled) })
	n, err := t.src.Read(b)
	stallTimer.Stop()
	_, t.writeErr = t.dst.Write(b[:n])
	if t.writeErr != nil {
		return 0, t.writeErr
	}
	t.size += int64(n)
	t.bar.Update(-1, output.FormatBytes(t.size))
	return n, err
}
