package bootstrap

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/lockd/lockd/internal/platform/sleep"
)

// A Record stores whether a cluster has been created. lockd.BootstrapRecord specifies the methods.
type Record interface {
	Check(ctx context.Context) (nodes int, err error)
	Claim(ctx context.Context, id string) error
	Seal(ctx context.Context) error
}

const (
	recordTimeout       = 10 * time.Second // for each call of a Record
	recordCheckInterval = 5 * time.Second
	maxSealBackoff      = 5 * time.Minute
)

// checkRecord sets b.Expect from the record, and publishes it to the other nodes. A node that
// cannot read the record takes part in no automatic creation.
func (b *bootstrap) checkRecord(ctx context.Context, p *raftPort) error {
	if b.Record == nil || time.Now().Before(b.nextRecordCheck) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	b.Expect, b.whyNoCreation = b.Record.Check(ctx)
	if b.whyNoCreation != nil {
		b.Expect = 0
	}
	b.nextRecordCheck = time.Now().Add(recordCheckInterval)
	return b.updateGossipMeta(p.advertise)
}

// claimRecord must succeed before this node coordinates an automatic creation. The claim names the
// data directory, so the node can continue after a crash, but not after the loss of its disk.
func (b *bootstrap) claimRecord(ctx context.Context) error {
	if b.Record == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, recordTimeout)
	defer cancel()
	if err := b.Record.Claim(ctx, b.identity.Peer().String()); err != nil {
		return noClusterError(fmt.Errorf("this node cannot claim its creation: %w", err))
	}
	return nil
}

// SealRecord seals the record of a node that has a cluster, however that cluster was created. It
// retries until it succeeds or ctx is done.
func SealRecord(ctx context.Context, r Record, log *slog.Logger) {
	for backoff := time.Second; ; backoff = min(2*backoff, maxSealBackoff) {
		attemptCtx, cancel := context.WithTimeout(ctx, recordTimeout)
		err := r.Seal(attemptCtx)
		cancel()
		if err == nil || ctx.Err() != nil {
			return
		}
		log.Warn("failed to record that the cluster exists; retrying", slog.Any("error", err))
		if !sleep.For(ctx, backoff) {
			return
		}
	}
}
