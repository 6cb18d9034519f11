package servecmd

import (
	"context"
	"io"

	"github.com/lockd/lockd/cmd/lockd/internal/output"
	"github.com/lockd/lockd/lockd"
)

// announceReady logs the addresses of a dev node once it is serving. The test packages of the
// clients wait for this record.
func (d *daemon) announceReady(ctx context.Context, cfg *lockd.Config, serving <-chan struct{}) {
	select {
	case <-serving:
	case <-ctx.Done():
		return
	}
	addresses := d.server.Addresses()
	attrs := []any{"client", addresses.Client}
	mayUseHTTPS := cfg.ClientTLS != nil && cfg.AccessFile != ""
	if addresses.HTTP != "" && !mayUseHTTPS {
		attrs = append(attrs, "ui", "http://"+addresses.HTTP+"/")
	}
	d.Log.Info("ready", attrs...)
}

// stopAtEOF calls stop when standard input ends. A node whose input is a pipe from its parent
// therefore stops even if the parent is killed.
func (d *daemon) stopAtEOF(stop func()) {
	_, _ = io.Copy(io.Discard, d.Stdin) // an error also ends the input
	stop()
}

// isOrphaned reports whether a dev node has lost the terminal that it was started on. Such a node
// exits on SIGHUP to free its ports.
func (d *daemon) isOrphaned() bool {
	return d.settings.Dev && d.startedOnTerminal && !output.IsTerminal(d.Stderr)
}
