package lockd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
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
	// gapCheckInterval is the time between checks for new gaps in the history.
	gapCheckInterval = time.Second
	// copyRequestTimeout allows for the time limit of the other node's disk.
	copyRequestTimeout = historystore.QueryTimeout + peers.RequestTimeout
	// copyStallTimeout is the time without data after which a copy no longer delays the removal of
	// a voter.
	copyStallTimeout = time.Minute
)

// historyCopy is the progress of copyHistory. It is safe for concurrent use.
type historyCopy struct {
	completed atomic.Pointer[uint64] // the store's Misses before the last complete copy, or nil
	failure   lastError              // why the last attempt failed
	// round is the progress of the current or last copy. It is nil at first.
	round atomic.Pointer[copyRound]
	// activeAt is the time at which the current copy started or last received data, or nil.
	activeAt atomic.Pointer[time.Time]
}

func (c *historyCopy) markActive() { c.activeAt.Store(new(time.Now())) }

// isHistoryCopied reports whether the node has copied from every voter since it last missed
// records.
func (n *node) isHistoryCopied() bool {
	misses := n.historyCopy.completed.Load()
	return misses != nil && *misses == n.history.Misses()
}

// historyCopyStatus explains why this node may still lack history that a voter has. It returns the
// empty string if the node has copied the history, or keeps none.
func (n *node) historyCopyStatus() string {
	if n.config.HistoryRetention == HistoryOff || n.isHistoryCopied() {
		return ""
	}
	if err := n.historyCopy.failure.get(); err != nil {
		return strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	return peers.HistoryCopyInProgress
}

// historyProgress returns the progress of an unfinished copy, or nil if there is none.
func (n *node) historyProgress() *peers.HistoryProgress {
	if !n.hasJoined() || n.historyCopyStatus() == "" {
		return nil
	}
	var progress peers.HistoryProgress
	if round := n.historyCopy.round.Load(); round != nil && round.misses == n.history.Misses() {
		progress.Copied = round.copied
	}
	if activeAt := n.historyCopy.activeAt.Load(); activeAt != nil {
		progress.Stalled = time.Since(*activeAt) >= copyStallTimeout
	}
	return &progress
}

// copyHistory fills the gaps in this node's history until ctx is done. It copies after every start,
// because the node may be new or may have been stopped during a copy, and again whenever the node
// has missed records.
func (n *node) copyHistory(ctx context.Context) {
	if n.history == nil {
		return
	}
	for ctx.Err() == nil {
		if !n.isHistoryCopied() {
			n.copyUntilComplete(ctx)
		}
		sleep.For(ctx, gapCheckInterval)
	}
}

// copyRound records which voters a node has copied from since it last missed records. It is
// immutable.
type copyRound struct {
	misses uint64
	copied []raft.PeerID
}

// copyUntilComplete copies from each other voter. It retries until all of them have responded or
// ctx is done.
func (n *node) copyUntilComplete(ctx context.Context) {
	n.historyCopy.markActive()
	defer n.historyCopy.activeAt.Store(nil)
	for backoff, hasWarned := minCopyBackoff, false; ; backoff = min(2*backoff, maxCopyBackoff) {
		err := n.copyFromVoters(ctx)
		n.historyCopy.failure.set(err)
		if err == nil {
			n.historyCopy.completed.Store(&n.historyCopy.round.Load().misses)
			return
		}
		if backoff == maxCopyBackoff && !hasWarned && ctx.Err() == nil {
			hasWarned = true
			n.log.Warn("history copy is incomplete; retrying", slog.Any("error", err))
		}
		if !sleep.For(ctx, backoff) {
			return
		}
	}
}

// copyFromVoters copies the history of the voters that are not in the current round, and adds them
// to it.
func (n *node) copyFromVoters(ctx context.Context) error {
	// Catch up first, because that can cause gaps, and because a new node has no configuration yet.
	index, err := n.raft.Read(ctx)
	if err == nil {
		err = n.state.Wait(ctx, index)
	}
	if err != nil {
		return fmt.Errorf("wait for the leader: %w", err)
	}
	round := n.historyCopy.round.Load()
	if misses := n.history.Misses(); round == nil || misses != round.misses {
		round = &copyRound{misses, []raft.PeerID{n.peerID}}
		n.historyCopy.round.Store(round)
	}
	status, _, err := n.raft.Status(ctx)
	if err != nil {
		return err
	}
	var errs []error
	// The voters are in the order of their promotion, so original records come before copies.
	for _, voter := range status.Config.Voters {
		if slices.Contains(round.copied, voter.ID) {
			continue
		}
		start, name := time.Now(), n.directory.Name(voter.ID)
		written, err := n.clients.History().CopyFrom(ctx, peerHistory{n.transport, voter.Address, &n.historyCopy})
		if err != nil {
			errs = append(errs, fmt.Errorf("copy from %s: %w", name, err))
			continue
		}
		round = &copyRound{round.misses, append(slices.Clone(round.copied), voter.ID)}
		n.historyCopy.round.Store(round)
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
	progress  *historyCopy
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
	data, err := p.call(ctx, &peers.HistoryCopyRequest{File: name, Offset: offset})
	if err == nil {
		p.progress.markActive()
	}
	return data, err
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
		return n.clients.History().ReadFile(ctx, req.File, req.Offset)
	}
	catalog, err := n.clients.History().Catalog(ctx, req.After)
	if err != nil {
		return nil, err
	}
	return json.Marshal(catalog)
}
