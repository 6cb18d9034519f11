package certs

import (
	"context"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"
)

// pollInterval is how often [Reloader.Run] checks the files for changes.
const pollInterval = 10 * time.Second

// clientWarnInterval is the minimum time between warnings about client certificates.
const clientWarnInterval = 24 * time.Hour

// A Reloader reloads the stores of one process together: all of them, or none. Otherwise, one port
// could switch to a new CA while another port still trusts the old one.
type Reloader struct {
	stores []*Store

	mu  sync.Mutex // guards err, and makes the stores change together
	err error
}

// NewReloader returns a Reloader for the stores that are not nil.
func NewReloader(stores ...*Store) *Reloader {
	return &Reloader{stores: slices.DeleteFunc(slices.Clone(stores), func(s *Store) bool { return s == nil })}
}

// Reload reads the files again. If it fails, every store keeps its previous certificates, and the
// error includes the name of the invalid file.
func (r *Reloader) Reload() error {
	bundles, err := r.load()
	r.mu.Lock()
	defer r.mu.Unlock()
	r.err = err
	for i, b := range bundles {
		r.stores[i].current.Store(b)
	}
	return err
}

// load returns a bundle for each store, or none.
func (r *Reloader) load() ([]*bundle, error) {
	var bundles []*bundle
	for _, s := range r.stores {
		b, err := s.load()
		if err != nil {
			return nil, err
		}
		bundles = append(bundles, b)
	}
	return bundles, nil
}

// Err returns the error of the last reload. While it is not nil, the files differ from the
// certificates in use, and the process could not start with them.
func (r *Reloader) Err() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

// Run polls the files until ctx is done and reloads them when they change. It logs each reload, and
// one failure for each change. It also logs the client certificates that are due for renewal.
func (r *Reloader) Run(ctx context.Context, log *slog.Logger) {
	ticker := time.NewTicker(pollInterval)
	defer ticker.Stop()
	var failedStamps []fileStamps
	var warnedAt time.Time
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		if time.Since(warnedAt) >= clientWarnInterval && r.warnAboutClients(ctx, log) {
			warnedAt = time.Now()
		}
		// A failure can end without a change of the stamps, for example through chmod.
		stamps, changed := r.statFiles()
		if !changed && r.Err() == nil {
			continue
		}
		if err := r.Reload(); err != nil {
			if !slices.Equal(stamps, failedStamps) {
				log.WarnContext(ctx, "failed to reload certificates; keeping the previous ones", "error", err)
			}
			failedStamps = stamps
			continue
		}
		failedStamps = nil
		r.logReload(ctx, log)
	}
}

// warnAboutClients logs each client certificate that is due for renewal, and reports whether there
// was one.
func (r *Reloader) warnAboutClients(ctx context.Context, log *slog.Logger) (warned bool) {
	for _, s := range r.stores {
		for name, notAfter := range s.clients.expiring(time.Now()) {
			log.WarnContext(ctx, "a client's certificate expires soon; renew it and copy it to the client",
				"certificate", name, "not_after", notAfter)
			warned = true
		}
	}
	return warned
}

// statFiles returns the stamps of each store's files, and whether any differ from those in use.
func (r *Reloader) statFiles() (stamps []fileStamps, changed bool) {
	for i, s := range r.stores {
		stamps = append(stamps, s.statFiles())
		changed = changed || stamps[i] != s.current.Load().stamps
	}
	return stamps, changed
}

func (r *Reloader) logReload(ctx context.Context, log *slog.Logger) {
	first := r.stores[0]
	log.InfoContext(ctx, "certificates reloaded", "file", first.opts.Cert, "not_after", first.NotAfter())
}

// fileStamps holds the size and modification time of the certificate, key and CA files, to detect
// changes.
type fileStamps [3]fileStamp

type fileStamp struct {
	size    int64
	modTime time.Time
}

func (s *Store) statFiles() (stamps fileStamps) {
	for i, file := range [...]string{s.opts.Cert, s.opts.Key, s.opts.CA} {
		if file == "" {
			continue
		}
		if info, err := os.Stat(file); err == nil {
			stamps[i] = fileStamp{info.Size(), info.ModTime()}
		}
	}
	return stamps
}
