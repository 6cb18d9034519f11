package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/lockd/lockd/internal/frontend/admin"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/lockd"
)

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
	if err := c.selectNode(ctx, toBackUp); err != nil {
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
	response, err := c.send(ctx, c.target, http.MethodGet, path, nil)
	if err != nil {
		return 0, 0, err
	}
	defer func() { _ = response.Body.Close() }()
	host := response.Request.URL.Host
	if response.StatusCode != http.StatusOK {
		reason, _ := io.ReadAll(io.LimitReader(response.Body, refusalMax))
		return 0, 0, fmt.Errorf("get a snapshot from %s: %s: %s",
			host, response.Status, strings.TrimSpace(string(reason)))
	}
	if !stale && minIndex == 0 && response.Header.Get(admin.HeaderConsistency) != admin.Linearizable {
		return 0, 0, &failure{code: exitFailure, hint: staleHint, err: fmt.Errorf("%s: %w", host, lockd.ErrStale)}
	}
	t := &teeReader{src: response.Body, dst: w, bar: c.progress("saving"), abort: cancel}
	defer t.bar.end()
	head, err := checkpoint.Verify(bufio.NewReaderSize(t, 256<<10))
	switch {
	case t.writeErr != nil:
		return 0, 0, t.writeErr
	case err != nil:
		return 0, 0, fmt.Errorf("the snapshot from %s is incomplete or corrupt after %s: %w",
			host, megabytes(t.size), err)
	case uint64(head.Index) < minIndex:
		err = fmt.Errorf("the snapshot from %s ends at index %d, but %d was committed", host, head.Index, minIndex)
		return 0, 0, &failure{code: exitFailure, hint: staleHint, err: err}
	}
	return uint64(head.Index), t.size, nil
}

// minSnapshotIndex returns an index that covers every acknowledged change, or zero if the node
// guarantees a current snapshot itself.
//
// Releases up to 0.2.0 send their local state unchecked. Their /ready performs a linearizable read,
// so the commit index that they report afterward covers every change acknowledged before it.
func (c *cmdContext) minSnapshotIndex(ctx context.Context) (uint64, error) {
	response, err := c.send(ctx, c.target, http.MethodHead, pathSnapshot, nil)
	if err != nil {
		return 0, err
	}
	_ = response.Body.Close()
	if response.Header.Get(admin.HeaderConsistency) != "" {
		return 0, nil
	}
	if _, err := c.fetch(ctx, http.MethodGet, pathReady, nil); err != nil {
		err = fmt.Errorf("%s: %w: %w", response.Request.URL.Host, lockd.ErrStale, err)
		return 0, &failure{code: exitFailure, hint: staleHint, err: err}
	}
	ctx, cancel := context.WithTimeout(ctx, c.timeout())
	defer cancel()
	poll := time.NewTicker(appliedPollInterval)
	defer poll.Stop()
	for commit := uint64(0); ; <-poll.C {
		var s lockd.NodeStatus
		if err := c.doJSON(ctx, http.MethodGet, "/status", nil, &s); err != nil {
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
	bar   *progress
	abort context.CancelCauseFunc // interrupts a read

	size     int64
	writeErr error
}

var errStalled = errors.New("the node has sent no data for " + snapshotIdleTimeout.String())

func (t *teeReader) Read(b []byte) (int, error) {
	stalled := time.AfterFunc(snapshotIdleTimeout, func() { t.abort(errStalled) })
	n, err := t.src.Read(b)
	stalled.Stop()
	if _, t.writeErr = t.dst.Write(b[:n]); t.writeErr != nil {
		return 0, t.writeErr
	}
	t.size += int64(n)
	t.bar.show(-1, megabytes(t.size))
	return n, err
}
