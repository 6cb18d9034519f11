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
	"github.com/lockd/lockd/internal/frontend/server/lockhistory"
	"github.com/lockd/lockd/internal/platform/sleep"
	"github.com/lockd/lockd/internal/storage/historystore"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

const (
	// minCopyBackoff and maxCopyBackoff bound the time between attempts to copy the history.
	minCopyBackoff = 250 * time.Millisecond
	maxCopyBackoff = 8 * time.Second
	// gapDelay is the time from a new gap to the copy. A node that is catching up misses records in
	// bursts, which one copy can then cover.
	gapDelay = time.Second
	// copyRequestTimeout allows for the time limit of the other node's disk.
	copyRequestTimeout = historystore.QueryTimeout + peers.RequestTimeout
	// copyStallTimeout is the time without data after which a copy no longer delays the removal of
	// a voter.
	copyStallTimeout = time.Minute
)

// A historyCopier fills the gaps in this node's history from the voters. It is safe for concurrent
// use.
type historyCopier struct {
	storage   *storage
	service   *lockhistory.Service
	raft      *raft.Node
	transport *tcp.Transport
	directory *peers.Directory
	log       *slog.Logger

	completed atomic.Pointer[uint64] // the store's Misses before the last complete copy, or nil
	failure   lastError              // why the last attempt failed
	// round is the progress of the current or last copy. It is nil at first.
	round atomic.Pointer[copyRound]
	// activeAt is the time at which the current copy started or last received data, or nil.
	activeAt atomic.Pointer[time.Time]
}

func (c *historyCopier) markActive() { c.activeAt.Store(new(time.Now())) }

// isComplete reports whether the node has copied from every voter since it last missed
// records.
func (c *historyCopier) isComplete() bool {
	misses := c.completed.Load()
	return misses != nil && *misses == c.storage.history.Misses()
}

// status explains why this node may still lack history that a voter has. It returns the
// empty string if the node has copied the history, or keeps none.
func (c *historyCopier) status() string {
	if c.storage.history == nil || c.isComplete() {
		return ""
	}
	if err := c.failure.get(); err != nil {
		return strings.ReplaceAll(err.Error(), "\n", "; ")
	}
	return peers.HistoryCopyInProgress
}

// progress returns the progress of an unfinished copy, or nil if there is none.
func (c *historyCopier) progress() *peers.HistoryProgress {
	if c.status() == "" {
		return nil
	}
	var p peers.HistoryProgress
	if round := c.round.Load(); round != nil && round.misses == c.storage.history.Misses() {
		p.Copied = round.copied
	}
	if activeAt := c.activeAt.Load(); activeAt != nil {
		p.Stalled = time.Since(*activeAt) >= copyStallTimeout
	}
	return &p
}

// run copies until ctx is done. It copies after every start, because the node may be new or may
// have been stopped during a copy, and again whenever the node has missed records.
func (c *historyCopier) run(ctx context.Context) {
	if c.storage.history == nil {
		return
	}
	for {
		if !c.isComplete() {
			c.copyUntilComplete(ctx)
		}
		select {
		case <-c.storage.history.Missed():
		case <-ctx.Done():
			return
		}
		if !sleep.For(ctx, gapDelay) {
			return
		}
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
func (c *historyCopier) copyUntilComplete(ctx context.Context) {
	c.markActive()
	defer c.activeAt.Store(nil)
	for backoff, hasWarned := minCopyBackoff, false; ; backoff = min(2*backoff, maxCopyBackoff) {
		err := c.copyFromVoters(ctx)
		c.failure.set(err)
		if err == nil {
			c.completed.Store(&c.round.Load().misses)
			return
		}
		if backoff == maxCopyBackoff && !hasWarned && ctx.Err() == nil {
			hasWarned = true
			c.log.Warn("history copy is incomplete; retrying", slog.Any("error", err))
		}
		if !sleep.For(ctx, backoff) {
			return
		}
	}
}

// copyFromVoters copies the history of the voters that are not in the current round, and adds them
// to it.
func (c *historyCopier) copyFromVoters(ctx context.Context) error {
	// Catch up first, because that can cause gaps, and because a new node has no configuration yet.
	index, err := c.raft.Read(ctx)
	if err == nil {
		err = c.storage.state.Wait(ctx, index)
	}
	if err != nil {
		return fmt.Errorf("wait for the leader: %w", err)
	}
	round := c.round.Load()
	if misses := c.storage.history.Misses(); round == nil || misses != round.misses {
		round = &copyRound{misses, []raft.PeerID{c.storage.peerID}}
		c.round.Store(round)
	}
	s, _, err := c.raft.Status(ctx)
	if err != nil {
		return err
	}
	var errs []error
	// The voters are in the order of their promotion, so original records come before copies.
	for _, voter := range s.Config.Voters {
		if slices.Contains(round.copied, voter.ID) {
			continue
		}
		start, name := time.Now(), c.directory.Name(voter.ID)
		written, err := c.service.CopyFrom(ctx, peerHistory{c.transport, voter.Address, c})
		if err != nil {
			errs = append(errs, fmt.Errorf("copy from %s: %w", name, err))
			continue
		}
		round = &copyRound{round.misses, append(slices.Clone(round.copied), voter.ID)}
		c.round.Store(round)
		if written > 0 {
			c.log.Info("copied missing history", slog.String("from", name), slog.Int64("bytes", written),
				slog.Duration("took", time.Since(start)))
		}
	}
	return errors.Join(errs...)
}

// peerHistory is the history of the member at a Raft address. It implements historystore.Source.
type peerHistory struct {
	transport *tcp.Transport
	address   string
	copier    *historyCopier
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
		p.copier.markActive()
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
func (m *member) handleHistoryCopy(
	ctx context.Context, from tcp.Caller, req *peers.HistoryCopyRequest,
) ([]byte, error) {
	if err := m.checkHistoryCaller(ctx, from); err != nil {
		return nil, err
	}
	if req.File != "" {
		return m.clients.History().ReadFile(ctx, req.File, req.Offset)
	}
	catalog, err := m.clients.History().Catalog(ctx, req.After)
	if err != nil {
		return nil, err
	}
	return json.Marshal(catalog)
}
