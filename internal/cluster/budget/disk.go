package budget

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/platform/diskspace"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

const (
	// diskCheckInterval is the time between checks of the free space. At a write rate of 100 MB/s,
	// about half of the default threshold is written between two checks.
	diskCheckInterval = 2 * time.Second
	// hysteresisPercent is the margin, as a percentage of the threshold, by which the free space
	// must exceed the threshold before the state may grow again.
	hysteresisPercent = 10
)

// Disk monitors free disk space. When the free space is below a threshold, commands that add state
// are rejected. This preserves log space for releases and session expirations.
//
// Only the leader rejects commands. Every node reports its disk status in response to a probe, and
// the leader probes the voters. It rejects growth if the voters with enough free space do not form
// a quorum, because it would soon be unable to commit. A leader that is itself low on space
// transfers leadership to a voter that has enough.
type Disk struct {
	DiskOptions
	lastFree atomic.Uint64 // free bytes at the last successful check

	mu        sync.Mutex // guards the fields below
	low       bool       // the local disk is below the threshold
	growthErr error      // why growth is rejected; nil if it is allowed
}

// DiskOptions configures a Disk.
type DiskOptions struct {
	Dir       string // data directory; empty if the node stores nothing on disk
	MinFree   uint64 // free space threshold, in bytes
	Self      raft.PeerID
	IsLeader  func() bool                       // reports whether this node is the leader
	Successor func(context.Context) raft.PeerID // best voter to take over, or zero
	Directory *peers.Directory
	Transport *tcp.Transport
	Detail    peers.Detail // status to send in response to probes
	Logger    *slog.Logger
}

// ErrDiskFull is wrapped by the error that a node returns when it rejects a command for lack of
// disk space.
var ErrDiskFull = errors.New("the disk is nearly full")

// CheckGrowth returns an error if commands that add state are currently rejected.
func (d *Disk) CheckGrowth() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.growthErr
}

// IsLow reports whether this node's own disk is below the threshold.
func (d *Disk) IsLow() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.low
}

// NewDisk returns a Disk after checking the free space once and publishing the result to other
// nodes.
func NewDisk(opts DiskOptions) *Disk {
	d := &Disk{DiskOptions: opts}
	d.updateGrowthErr(d.checkLocal(), nil)
	return d
}

// Exhausted returns a budget named "disk" that is 100% used while the node rejects requests for
// lack of space. At other times it returns nil, because other programs may share the volume and its
// usage would be misleading.
func (d *Disk) Exhausted() []wire.Budget {
	if d.CheckGrowth() == nil {
		return nil
	}
	size, _ := diskspace.Total(d.Dir) // 0 if it is unavailable
	used := max(size-min(size, d.LastFree()), 1)
	return []wire.Budget{{Name: "disk", Used: used, Limit: used}}
}

// Free returns the current free space in bytes.
func (d *Disk) Free() (uint64, error) { return diskspace.Free(d.Dir) }

// LastFree returns the free space in bytes at the last check.
func (d *Disk) LastFree() uint64 { return d.lastFree.Load() }

// Run checks the disk periodically until ctx is done.
func (d *Disk) Run(ctx context.Context, n *raft.Node) error {
	ticker := time.NewTicker(diskCheckInterval)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-ticker.C:
		}
		low := d.checkLocal()
		n.LowDisk(low)
		candidate, quorumErr := d.checkVoters(ctx, n, low)
		d.updateGrowthErr(low, quorumErr)
		if low && quorumErr == nil && !candidate.IsZero() {
			candidate = cmp.Or(d.Successor(ctx), candidate)
			err := n.Transfer(ctx, candidate)
			d.Logger.Warn("transferring leadership because the local disk is nearly full",
				slog.String("node", d.Directory.Name(candidate)), slog.Any("error", err))
		}
	}
}

// checkLocal reports whether the local disk is below the threshold. If that has changed, it updates
// the status that other nodes probe.
func (d *Disk) checkLocal() (low bool) {
	if d.Dir == "" {
		return false
	}
	threshold := d.MinFree
	free, err := d.Free()
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil {
		return d.low // the free space is unavailable on this system
	}
	d.lastFree.Store(free)
	if d.low {
		threshold += threshold / 100 * hysteresisPercent
	}
	low = free < threshold
	if low != d.low {
		d.low, d.Detail.LowDisk = low, low
		d.Transport.SetStatus(tcp.Status{Detail: d.Detail.Encode()})
		d.Logger.Warn("free disk space crossed the threshold", slog.Bool("below", low), slog.Uint64("free_bytes", free),
			slog.Uint64("mark_bytes", d.MinFree))
	}
	return low
}

// checkVoters probes the other voters if this node is the leader. It returns a voter with enough
// free space, if there is one, and an error if the voters with enough space do not form a quorum.
func (d *Disk) checkVoters(ctx context.Context, n *raft.Node, low bool) (candidate raft.PeerID, quorumErr error) {
	if !d.IsLeader() {
		return candidate, nil
	}
	status, _, _ := n.Status(ctx)
	voters := status.Config.Voters
	if len(voters) < 2 {
		// This is the only voter, or Raft has stopped, which is reported elsewhere.
		return candidate, nil
	}
	ctx, cancel := context.WithTimeout(ctx, diskCheckInterval)
	defer cancel()
	var wg sync.WaitGroup
	isLow, responded := make([]bool, len(voters)), make([]bool, len(voters))
	for i, v := range voters {
		if v.ID == d.Self {
			isLow[i] = low
		} else {
			wg.Go(func() { isLow[i], responded[i] = d.probeVoter(ctx, v) })
		}
	}
	wg.Wait()
	lowVoters := 0
	for i, v := range voters {
		if isLow[i] {
			lowVoters++
		} else if responded[i] {
			candidate = v.ID
		}
	}
	if healthyVoters := len(voters) - lowVoters; healthyVoters <= len(voters)/2 {
		return candidate, fmt.Errorf("%w on %d of %d nodes: free some space on those nodes", ErrDiskFull, lowVoters,
			len(voters))
	}
	return candidate, nil
}

// probeVoter reports whether a voter is low on disk space. A voter that does not respond is not
// counted as low.
func (d *Disk) probeVoter(ctx context.Context, v raft.Peer) (low, responded bool) {
	peer, err := d.Transport.Probe(ctx, v.Address)
	if err != nil || peer.ID != v.ID {
		return false, false
	}
	detail, err := peers.DecodeDetail(peer.Status.Detail)
	return err == nil && detail.LowDisk, err == nil
}

func (d *Disk) updateGrowthErr(low bool, quorumErr error) {
	err := quorumErr
	if low {
		err = fmt.Errorf("%w: %d MiB free on node %s, but adding state requires %d MiB; free some space on that node",
			ErrDiskFull, d.lastFree.Load()>>20, d.Directory.Self.Name, d.MinFree>>20)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case err != nil && d.growthErr == nil:
		d.Logger.Error("rejecting new locks for lack of disk space; free some space or lower --min-free",
			slog.Any("reason", err))
	case err == nil && d.growthErr != nil:
		d.Logger.Info("accepting new locks again")
	}
	d.growthErr = err
}
