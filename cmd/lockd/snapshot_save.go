package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/urfave/cli/v2"

	"github.com/lockd/lockd/cmd/lockd/internal/adminclient"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/protocol/apitypes"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/lockd"
)

func saveCommand(p *program) *cli.Command {
	return &cli.Command{
		Name: "save", Usage: "Save a snapshot of a running cluster",
		UsageText: "lockd snapshot save FILE [flags]",
		Description: `The snapshot is linearizable: it includes every change that was acknowledged
before the command started. The command fails if the node cannot confirm with
the leader that its state is current. --stale skips that check and saves the
node's local state, which may be arbitrarily old.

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
	File          string `json:"file"`
	Bytes         int64  `json:"bytes"`
	ElapsedMillis int64  `json:"took_ms"`
	Index         uint64 `json:"index"`
	Stale         bool   `json:"stale"`

	Cluster string `json:"cluster"` // cluster ID
	Node    string `json:"node"`
}

func runSnapshotSave(ctx context.Context, c *cmdContext) error {
	args, err := c.Args("FILE")
	if err != nil {
		return err
	}
	start := time.Now()
	result := saveResult{File: args[0], Stale: c.Flags.Bool("stale")}
	download := func(w io.Writer) (err error) {
		result.Index, result.Bytes, err = c.downloadSnapshot(ctx, w, result.Stale)
		return err
	}
	if result.File == "-" {
		err = download(c.Stdout)
	} else {
		err = writeAtomically(result.File, download)
	}
	if err != nil {
		return err
	}
	if result.Stale {
		c.Warn("this snapshot is the node's local state and may lack acknowledged changes")
	}
	elapsed := time.Since(start)
	result.ElapsedMillis = apitypes.Milliseconds(elapsed)
	result.Cluster, result.Node = c.admin.Target.Status.Cluster, c.admin.Target.Status.Node
	if c.JSON && result.File != "-" {
		return c.PrintJSON(result)
	}
	c.Infof("saved %s from %s: index %d, %s in %s",
		result.File, c.admin.Target, result.Index, output.FormatBytes(result.Bytes), apitypes.ApproxDuration(elapsed))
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

const (
	pathSnapshot = "/snapshot"
	staleHint    = "use another node, or accept missing changes with --stale"

	snapshotIdleTimeout = time.Minute           // maximum time without data during a transfer
	appliedPollInterval = 20 * time.Millisecond // between status requests to a node that is catching up
)

// downloadSnapshot selects a node, copies its snapshot to w and verifies the checksum. It returns
// the index of the last entry and the size in bytes.
func (c *cmdContext) downloadSnapshot(
	ctx context.Context,
	w io.Writer,
	stale bool,
) (index uint64, size int64, err error) {
	if err := c.admin.Select(ctx, adminclient.PurposeBackup); err != nil {
		return 0, 0, err
	}
	path, minIndex := pathSnapshot, uint64(0)
	if stale {
		path += "?stale=true"
	} else if minIndex, err = c.minSnapshotIndex(ctx); err != nil {
		return 0, 0, err
	}
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	response, err := c.admin.Send(ctx, c.admin.Target, http.MethodGet, path, nil)
	if err != nil {
		return 0, 0, err
	}
	defer func() { _ = response.Body.Close() }()
	host := response.Request.URL.Host
	if response.StatusCode != http.StatusOK {
		reason, _ := io.ReadAll(io.LimitReader(response.Body, adminclient.MaxErrorBody))
		return 0, 0, fmt.Errorf("get a snapshot from %s: %s: %s",
			host, response.Status, strings.TrimSpace(string(reason)))
	}
	if !stale && minIndex == 0 && response.Header.Get(admin.HeaderConsistency) != admin.Linearizable {
		return 0, 0, &exit.Error{Code: exit.Failure, Hint: staleHint, Err: fmt.Errorf("%s: %w", host, lockd.ErrStale)}
	}
	t := &teeReader{src: response.Body, dst: w, bar: c.NewProgress("saving"), abort: cancel}
	defer t.bar.Clear()
	header, err := checkpoint.Verify(bufio.NewReaderSize(t, 256<<10))
	switch {
	case t.writeErr != nil:
		return 0, 0, t.writeErr
	case err != nil:
		return 0, 0, fmt.Errorf("the snapshot from %s is incomplete or corrupt after %s: %w",
			host, output.FormatBytes(t.size), err)
	case uint64(header.Index) < minIndex:
		err = fmt.Errorf("the snapshot from %s is outdated: it ends at index %d, but index %d was committed",
			host, header.Index, minIndex)
		return 0, 0, &exit.Error{Code: exit.Failure, Hint: staleHint, Err: err}
	}
	return uint64(header.Index), t.size, nil
}

// minSnapshotIndex returns the log index that a snapshot must reach to include every acknowledged
// change. It returns zero if the node itself guarantees a current snapshot.
//
// Versions up to 0.2.0 send their local state without checking that it is current. For such a node,
// minSnapshotIndex first requests /ready, which performs a linearizable read. The commit index that
// the node reports afterward covers every change that was acknowledged before that read.
func (c *cmdContext) minSnapshotIndex(ctx context.Context) (uint64, error) {
	response, err := c.admin.Send(ctx, c.admin.Target, http.MethodHead, pathSnapshot, nil)
	if err != nil {
		return 0, err
	}
	_ = response.Body.Close()
	if response.Header.Get(admin.HeaderConsistency) != "" {
		return 0, nil
	}
	if _, err := c.admin.Fetch(ctx, http.MethodGet, adminclient.PathReady, nil); err != nil {
		err = fmt.Errorf("%s: %w: %w", response.Request.URL.Host, lockd.ErrStale, err)
		return 0, &exit.Error{Code: exit.Failure, Hint: staleHint, Err: err}
	}
	ctx, cancel := context.WithTimeout(ctx, c.Timeout())
	defer cancel()
	poll := time.NewTicker(appliedPollInterval)
	defer poll.Stop()
	for commit := uint64(0); ; <-poll.C {
		var s lockd.NodeStatus
		if err := c.admin.DoJSON(ctx, http.MethodGet, "/status", nil, &s); err != nil {
			return 0, err
		}
		if commit == 0 {
			commit = s.Commit
		}
		if s.Applied >= commit {
			return commit, nil
		}
	}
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
	if _, t.writeErr = t.dst.Write(b[:n]); t.writeErr != nil {
		return 0, t.writeErr
	}
	t.size += int64(n)
	t.bar.Update(-1, output.FormatBytes(t.size))
	return n, err
}
