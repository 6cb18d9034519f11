package budget

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
	"github.com/lockd/lockd/internal/protocol/wire"
	"github.com/lockd/lockd/internal/storage/checkpoint"
	"github.com/lockd/lockd/raft"
	"github.com/lockd/lockd/raft/tcp"
)

const (
	// diskEvery is how often the free space is looked at. At 100 MB/s a disk loses half of the default mark in this time.
	diskEvery = 2 * time.Second
	// diskAgain is how much more than the mark must be free, in percent of it, before the state may grow again.
	diskAgain = 10
)

// Disk watches the free space. Below the mark what grows the state is refused, so that releases and the end of sessions, which
// need room in the log too, can go on for long. Only the leader decides that. Every node tells of its own disk whoever probes it; a leader
// asks, and refuses what grows the state when so many nodes are below the mark that the others are no quorum: it would soon have nobody to
// store it. One that is below the mark itself hands over to a voter that is not.
type Disk struct {
	DiskOptions
	left atomic.Uint64 // bytes free, as far as it is known

	mu      sync.Mutex // guards the fields below
	low     bool       // this disk is below the mark
	refusal error      // why growth is refused; nil: it is not
}

// DiskOptions say what to watch, and whom to tell.
type DiskOptions struct {
	Dir       string // where the node keeps its data; empty: on no disk
	Mark      uint64 // bytes that are to be free
	Self      raft.PeerID
	Leads     func() bool // whether this node is the leader
	Directory *peers.Directory
	Transport *tcp.Transport
	Detail    peers.Detail // what the node tells whoever probes it
	Logger    *slog.Logger
}

// ErrDiskFull is wrapped by the reason for which a node refuses what grows its state.
var ErrDiskFull = errors.New("the disk is nearly full")

// Grow returns why what grows the state is refused now.
func (d *Disk) Grow() error {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.refusal
}

// NewDisk looks at the disk once, and begins to tell other nodes.
func NewDisk(o DiskOptions) *Disk {
	d := &Disk{DiskOptions: o}
	d.decide(d.look(), nil)
	return d
}

// Exhausted returns a budget named "disk" that is 100% used while the node rejects requests for
// lack of space, and nil otherwise. Other programs may share the volume, so its usage is not
// reported before then.
func (d *Disk) Exhausted() []wire.Budget {
	if d.Grow() == nil {
		return nil
	}
	size, _ := checkpoint.VolumeSize(d.Dir) // 0 if it is unavailable
	used := max(size-min(size, d.Left()), 1)
	return []wire.Budget{{Name: "disk", Used: used, Limit: used}}
}

// Free returns how many bytes are free.
func (d *Disk) Free() (uint64, error) { return checkpoint.FreeSpace(d.Dir) }

// Left returns how many bytes were free at the last look.
func (d *Disk) Left() uint64 { return d.left.Load() }

// Run looks after the disk until ctx ends.
func (d *Disk) Run(ctx context.Context, n *raft.Node) error {
	every := time.NewTicker(diskEvery)
	defer every.Stop()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-every.C:
		}
		low := d.look()
		n.LowDisk(low)
		roomy, others := d.others(ctx, n, low)
		d.decide(low, others)
		if low && others == nil && !roomy.IsZero() {
			err := n.Transfer(ctx, roomy)
			d.Logger.Warn("the disk of this node is nearly full, and another one is to lead", slog.String("node", d.Directory.Name(roomy)), slog.Any("error", err))
		}
	}
}

// look finds out how full the disk is, and tells.
func (d *Disk) look() (low bool) {
	if d.Dir == "" {
		return false
	}
	mark := d.Mark
	free, err := d.Free()
	d.mu.Lock()
	defer d.mu.Unlock()
	if err != nil {
		return d.low // a system that cannot tell
	}
	d.left.Store(free)
	if d.low {
		mark += mark / 100 * diskAgain
	}
	if low = free < mark; low != d.low {
		d.low, d.Detail.Low = low, low
		d.Transport.SetStatus(tcp.Status{Detail: d.Detail.Encode()})
		d.Logger.Warn("the free space on the disk has passed its mark", slog.Bool("below", low), slog.Uint64("free_bytes", free),
			slog.Uint64("mark_bytes", d.Mark))
	}
	return low
}

// others returns, on a leader, another voter that has room, if there is one, and why the disks of the voters forbid growth.
func (d *Disk) others(ctx context.Context, n *raft.Node, low bool) (roomy raft.PeerID, refusal error) {
	if !d.Leads() {
		return roomy, nil
	}
	status, _, _ := n.Status(ctx)
	voters := status.Config.Voters
	if len(voters) < 2 {
		return roomy, nil // there is no other; or it has stopped, and others tell why
	}
	ctx, cancel := context.WithTimeout(ctx, diskEvery)
	defer cancel()
	var asking sync.WaitGroup
	full, known := make([]bool, len(voters)), make([]bool, len(voters))
	for i, v := range voters {
		if v.ID == d.Self {
			full[i] = low
		} else {
			asking.Go(func() { full[i], known[i] = d.isLow(ctx, v) })
		}
	}
	asking.Wait()
	below := 0
	for i, v := range voters {
		if full[i] {
			below++
		} else if known[i] {
			roomy = v.ID
		}
	}
	if above := len(voters) - below; above <= len(voters)/2 {
		return roomy, fmt.Errorf("%w on %d of %d nodes: free some space there", ErrDiskFull, below, len(voters))
	}
	return roomy, nil
}

// isLow asks a voter. One that does not answer is no reason to refuse anything.
func (d *Disk) isLow(ctx context.Context, v raft.Peer) (low, known bool) {
	by, err := d.Transport.Probe(ctx, v.Address)
	if err != nil || by.ID != v.ID {
		return false, false
	}
	told, err := peers.DecodeDetail(by.Status.Detail)
	return err == nil && told.Low, err == nil
}

func (d *Disk) decide(low bool, others error) {
	refusal := others
	if low {
		refusal = fmt.Errorf("%w: %d MiB are free on node %s, and below %d MiB nothing is stored that grows; free some space there",
			ErrDiskFull, d.left.Load()>>20, d.Directory.Self.Name, d.Mark>>20)
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case refusal != nil && d.refusal == nil:
		d.Logger.Error("rejecting new locks for lack of disk space; free some space or lower --min-free",
			slog.Any("reason", refusal))
	case refusal == nil && d.refusal != nil:
		d.Logger.Info("accepting new locks again")
	}
	d.refusal = refusal
}
