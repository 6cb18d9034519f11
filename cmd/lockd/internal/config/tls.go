package config

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"time"

	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/protocol/textvalue"
	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/lockd"
)

// TLS holds a node's certificate stores. The node presents the same certificate to clients and
// peers.
type TLS struct {
	files       [4]string
	clientStore *certs.Store // for the client port; nil without TLS
	peerStore   *certs.Store // for peer connections; nil without TLS
	reloader    *certs.Reloader
}

// tlsFiles returns the paths of the certificate, the key, the node CA and the client CA.
func tlsFiles(s *Values) [4]string { return [4]string{s.TLSCert, s.TLSKey, s.TLSCA, s.TLSClientCA} }

// OpenTLS loads the TLS files and sets the TLS fields of c.
func OpenTLS(s *Values, c *lockd.Config) (*TLS, error) {
	t := &TLS{files: tlsFiles(s), reloader: certs.NewReloader()}
	switch {
	case t.files == [4]string{}:
		return t, nil
	case s.TLSCert == "":
		return nil, errors.New("tls_cert is required when other TLS files are set")
	case s.TLSKey == "":
		return nil, errors.New("tls_cert requires tls_key: a certificate and its key must be set together")
	case s.TLSCA == "" && len(s.InitialCluster) > 1:
		return nil, errors.New("tls_ca is required so that the nodes can authenticate each other")
	}
	var err error
	if s.TLSCA != "" {
		nodeName := certs.NodeName(s.ClusterName)
		opts := certs.Options{Cert: s.TLSCert, Key: s.TLSKey, CA: s.TLSCA, Node: nodeName}
		if t.peerStore, err = certs.Open(opts); err != nil {
			return nil, err
		}
		if c.RaftTLS, err = t.peerStore.Peer(); err != nil {
			return nil, err
		}
		c.PeerTLS, c.CheckNode = c.RaftTLS, t.peerStore.CheckNode
	}
	if t.clientStore, err = certs.Open(certs.Options{Cert: s.TLSCert, Key: s.TLSKey, CA: s.TLSClientCA}); err != nil {
		return nil, err
	}
	t.reloader = certs.NewReloader(t.clientStore, t.peerStore)
	c.ClientTLS, err = t.clientStore.Server(t.peerStore)
	return t, err
}

// Validity returns the validity period of the node's certificate. TLS must be enabled.
func (t *TLS) Validity() (notBefore, notAfter time.Time) { return t.clientStore.Validity() }

// Run reloads the files when they change and logs expiry warnings, until ctx is done.
func (t *TLS) Run(ctx context.Context, log *slog.Logger) {
	if t.clientStore == nil {
		return
	}
	var wg sync.WaitGroup
	wg.Go(func() { t.reloader.Run(ctx, log) })
	// Check the expiry in only one store, because both have the same certificate.
	warnBeforeExpiry(ctx, log, t.clientStore.Validity)
	wg.Wait()
}

// Intervals for certificate expiry checks and warnings.
const (
	expiryCheckInterval = time.Minute
	expiryWarnInterval  = 24 * time.Hour
)

// warnBeforeExpiry logs a warning as soon as the certificate is due for renewal, and then once a
// day. It returns when ctx is done.
func warnBeforeExpiry(ctx context.Context, log *slog.Logger, validity func() (notBefore, notAfter time.Time)) {
	ticker := time.NewTicker(expiryCheckInterval)
	defer ticker.Stop()
	var warnedAt, warnedExpiry time.Time
	for {
		notBefore, notAfter := validity()
		if now := time.Now(); certs.ExpiresSoon(notBefore, notAfter, now) &&
			(warnedExpiry != notAfter || now.Sub(warnedAt) >= expiryWarnInterval) {
			log.WarnContext(ctx, "certificate expires soon; replace the file and lockd will reload it",
				"not_after", notAfter, "left", textvalue.ApproxDuration(notAfter.Sub(now)))
			warnedAt, warnedExpiry = now, notAfter
		}
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
	}
}

// RegisterMetrics exports the expiry times of the certificates as metrics.
func (t *TLS) RegisterMetrics(tel *telemetry.Telemetry) error {
	return certs.RegisterMetrics(tel.MeterProvider,
		map[string]*certs.Store{"client": t.clientStore, "raft": t.peerStore})
}

// CheckPaths returns an error if s names other TLS files, which requires a restart.
func (t *TLS) CheckPaths(s *Values) error {
	if tlsFiles(s) != t.files {
		return errors.New("changing the paths of TLS files requires a restart; only their contents are reloaded")
	}
	return nil
}

// Reload rereads the TLS files, for all ports or for none.
func (t *TLS) Reload() error { return t.reloader.Reload() }

// ReloadError returns the reason why the current TLS files are not in use, or nil if the last
// reload succeeded.
func (t *TLS) ReloadError() error { return t.reloader.Err() }
