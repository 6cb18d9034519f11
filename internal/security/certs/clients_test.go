package certs_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/observability/telemetry"
	"github.com/lockd/lockd/internal/security/certs"
)

func TestExpiringClientCertificateIsReported(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const day = 24 * time.Hour
		dir, ca := t.TempDir(), newTestCA(t, "ca")
		cert, key := ca.issue(dir, "server", nil)
		caFile := writeFile(t, filepath.Join(dir, "ca.pem"), ca.pem())
		store := openStore(t, certs.Options{Cert: cert, Key: key, CA: caFile})
		server := must(store.Server(nil))(t)
		connect := func(name string, age, remaining time.Duration) {
			pair := must(tls.LoadX509KeyPair(ca.issue(dir, name, func(c *x509.Certificate) {
				c.NotBefore, c.NotAfter = time.Now().Add(-age), time.Now().Add(remaining)
			})))(t)
			config := &tls.Config{
				MinVersion: tls.VersionTLS13, ServerName: "127.0.0.1", RootCAs: x509.NewCertPool(),
				Certificates: []tls.Certificate{pair},
			}
			config.RootCAs.AddCert(ca.cert)
			near, far := net.Pipe()
			go func() { _ = tls.Client(near, config).HandshakeContext(t.Context()) }()
			if err := tls.Server(far, server).HandshakeContext(t.Context()); err != nil {
				t.Fatal(err)
			}
		}
		connect("due", 360*day, 5*day)
		connect("connected", 350*day, 14*day+time.Minute) // becomes due during its connection
		connect("renewed", 360*day, 5*day)
		connect("renewed", day, 364*day)
		connect("rotated", 20*time.Minute, 5*time.Minute) // a tool replaces it during its connection
		connect("retired", 360*day, time.Minute)
		time.Sleep(2 * time.Minute)

		var logs logBuffer
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		certs.NewReloader(store).Run(ctx, slog.New(slog.NewTextHandler(&logs, nil)))
		metrics := telemetry.Setup(t.Context(), telemetry.Options{Service: "test"})
		defer func() { _ = metrics.Shutdown(t.Context()) }()
		if err := certs.RegisterMetrics(metrics.MeterProvider, map[string]*certs.Store{"client": store}); err != nil {
			t.Fatal(err)
		}
		page := httptest.NewRecorder()
		metrics.Metrics.ServeHTTP(page, httptest.NewRequestWithContext(t.Context(), http.MethodGet, "/metrics", nil))
		log := logs.drain()
		for name, want := range map[string]int{"due": 1, "connected": 1, "renewed": 0, "rotated": 0, "retired": 0} {
			warnings := strings.Count(log, "certificate="+name)
			series := strings.Count(page.Body.String(), `lockd_tls_cert_expiry_seconds{lockd_certificate="`+name)
			if warnings != want || series != want {
				t.Errorf("%s: got %d warnings and %d time series, want %d of each", name, warnings, series, want)
			}
		}
	})
}
