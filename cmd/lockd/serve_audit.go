package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/security/audit"
	"github.com/lockd/lockd/lockd"
)

// auditReopenTimeout limits the time to reopen the audit log.
const auditReopenTimeout = time.Second

// openAudit opens the audit log, if one is configured, and connects it to the node.
func (d *daemon) openAudit(config *lockd.Config, t *telemetry.Telemetry) (err error) {
	if d.settings.Audit == "" {
		return nil
	}
	if d.audit, err = audit.Open(d.settings.Audit); err != nil {
		return fmt.Errorf("open audit log: %w", err)
	}
	config.Audit = func(r lockd.AuditRecord) { d.audit.Write(r) }
	return d.audit.Observe(t.MeterProvider)
}

// runAudit writes the audit log in the background until stop is called. It ignores the cancellation
// of ctx, so that requests during shutdown are recorded too.
func (d *daemon) runAudit(ctx context.Context, wg *sync.WaitGroup) (stop func()) {
	if d.audit == nil {
		return func() {}
	}
	ctx, stop = context.WithCancel(context.WithoutCancel(ctx))
	wg.Go(func() { d.audit.Run(ctx, d.log) })
	return stop
}

func (d *daemon) reopenAudit() {
	if d.audit == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), auditReopenTimeout)
	defer cancel()
	if err := d.audit.Reopen(ctx); err != nil {
		d.log.Error("failed to reopen the audit log; still writing to the old file", "error", err)
	}
}
