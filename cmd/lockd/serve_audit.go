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

// reopenMax is how long it may take to open the audit log again.
const reopenMax = time.Second

// openAudit lets the node write an audit log, if the settings name one.
func (d *daemon) openAudit(config *lockd.Config, t *telemetry.Telemetry) (err error) {
	if d.now.Audit == "" {
		return nil
	}
	if d.audit, err = audit.Open(d.now.Audit); err != nil {
		return fmt.Errorf("the audit log: %w", err)
	}
	config.Audit = func(r lockd.AuditRecord) { d.audit.Write(r) }
	return d.audit.Observe(t.MeterProvider)
}

// runAudit writes the audit log until the function that it returns is called: the last clients of a node that stops are in it.
func (d *daemon) runAudit(ctx context.Context, beside *sync.WaitGroup) (end func()) {
	if d.audit == nil {
		return func() {}
	}
	ctx, end = context.WithCancel(context.WithoutCancel(ctx))
	beside.Go(func() { d.audit.Run(ctx, d.log) })
	return end
}

func (d *daemon) reopenAudit() {
	if d.audit == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), reopenMax)
	defer cancel()
	if err := d.audit.Reopen(ctx); err != nil {
		d.log.Error("the audit log goes on in its old file", "error", err)
	}
}
