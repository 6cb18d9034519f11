package lockd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

const (
	// minCopyBackoff and maxCopyBackoff bound the time between attempts to copy the history.
	minCopyBackoff = 250 * time.Millisecond
	maxCopyBackoff = 8 * time.Second
	// copyRequestTimeout allows for the time limit of the other node's disk.
	copyRequestTimeout = historystore.QueryTimeout + peers.RequestTimeout
)

// historyCopy is the progress of copyHistory. It is safe for concurrent use.
type historyCopy struct {
	isDone  atomic.Bool
	failure lastError // why the last attempt failed
}

// historyCopyStatus explains why this node may still lack history that a voter has. It returns the
// empty string if the node has copied the history, or keeps none.
func (n *node) historyCopyStatus() string {
	if n.config.HistoryRetention == HistoryOff || n.historyCopy.isDone.Load() {
		return ""
	}
	if err := n.historyCopy.failure.get(); err != nil {
		return strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	return "in progress"
}

// copyHistory fills the gaps in this node's history from each other voter. It retries until all of
// them have responded or ctx is done. It runs after every start, because the node may be new, may
// have missed entries, or may have been stopped during an earlier copy.
func (n *node) copyHistory(ctx context.Context) {
	if n.history == nil {
		return
	}
	copied := map[raft.PeerID]bool{n.peerID: true}
	for backoff, hasWarned := minCopyBackoff, false; ; backoff = min(2*backoff, maxCopyBackoff) {
		err := n.copyFromVoters(ctx, copied)
		if err == nil {
			n.historyCopy.isDone.Store(true)
			return
		}
		n.historyCopy.failure.set(err)
		if backoff == maxCopyBackoff && !hasWarned && ctx.Err() == nil {
			hasWarned = true
			n.log.Warn("history copy is incomplete; retrying", slog.Any("error", err))
		}
		if !sleep.For(ctx, backoff) {
			return
		}
	}
}

// copyFromVoters copies the history of the voters that are not in copied, and adds them to it.
func (n *node) copyFromVoters(ctx context.Context, copied map[raft.PeerID]bool) error {
	// Wait for the leader, because a new node has no configuration yet.
	if _, err := n.raft.Read(ctx); err != nil {
		return fmt.Errorf("wait for the leader: %w", err)
	}
	status, _, err := n.raft.Status(ctx)
	if err != nil {
		return err
	}
	var errs []error
	// The voters are in the order of their promotion, so original records come before copies.
	for _, voter := range status.Config.Voters {
		if copied[voter.ID] {
			continue
		}
		start, name := time.Now(), n.directory.Name(voter.ID)
		written, err := n.clients.CopyHistory(ctx, peerHistory{n.transport, voter.Address})
		if err != nil {
			errs = append(errs, fmt.Errorf("copy from %s: %w", name, err))
			continue
		}
		copied[voter.ID] = true
		if written > 0 {
			n.log.Info("copied missing history", slog.String("from", name), slog.Int64("bytes", written),
				slog.Duration("took", time.Since(start)))
		}
	}
	return errors.Join(errs...)
}

// peerHistory is the history of the member at a Raft address. It implements historystore.Source.
type peerHistory struct {
	transport *tcp.Transport
	address   string
}

func (p peerHistory) Catalog(ctx context.Context, after string) (c historystore.Catalog, err error) {
	data, err := p.call(ctx, &peers.HistoryCopyRequest{After: after})
	if err != nil {
		return c, err
	}
	err = json.Unmarshal(data, &c)
	return c, err
}

func (p peerHistory) ReadFile(ctx context.Context, name string, offset int64) ([]byte, error) {
	return p.call(ctx, &peers.HistoryCopyRequest{File: name, Offset: offset})
}

func (p peerHistory) call(ctx context.Context, req *peers.HistoryCopyRequest) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, copyRequestTimeout)
	defer cancel()
	resp, err := peers.Call(ctx, p.transport, p.address, peers.Request{HistoryCopy: req})
	return resp.History, err
}

// handleHistoryCopy serves the history files to another member. Like the log, they are not subject
// to access rules, which the member applies to its own clients.
func (n *node) handleHistoryCopy(ctx context.Context, from tcp.Caller, req *peers.HistoryCopyRequest) ([]byte, error) {
	if err := n.checkHistoryCaller(ctx, from); err != nil {
		return nil, err
	}
	if req.File != "" {
		return n.clients.ReadHistoryFile(ctx, req.File, req.Offset)
	}
	catalog, err := n.clients.HistoryCatalog(ctx, req.After)
	if err != nil {
		return nil, err
	}
	return json.Marshal(catalog)
}
