//go:build unix

package client_test

import (
	"context"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockd/lockd/client/go"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestInvalidCredentialFiles(t *testing.T) {
	dir := t.TempDir()
	missing, empty, long := filepath.Join(dir, "missing"), filepath.Join(dir, "empty"), filepath.Join(dir, "long")
	must(t, os.WriteFile(empty, []byte("\n"), 0o600))
	must(t, os.WriteFile(long, []byte(strings.Repeat("x", 8193)), 0o600))
	for _, test := range []struct {
		config client.Config
		want   string
	}{
		{client.Config{CAFile: missing}, "read CA file: open " + missing},
		{client.Config{CAFile: empty}, empty + " contains no PEM certificate"},
		{client.Config{CertFile: empty}, "must be set together"},
		{client.Config{CertFile: empty, KeyFile: missing}, "read client certificate: open " + missing},
		{client.Config{CertFile: empty, KeyFile: empty}, "load client certificate " + empty},
		{client.Config{CredentialFile: empty}, empty + " is empty"},
		{client.Config{CredentialFile: long}, "8193 bytes, maximum 8192"},
		{client.Config{CredentialFile: long, Credential: []byte("x")}, "are both set"},
	} {
		test.config.Endpoints = []string{"n1:7400"}
		if _, err := client.New(test.config); err == nil || !strings.Contains(err.Error(), test.want) {
			t.Errorf("New: got error %v, want %q", err, test.want)
		}
	}
}

// TestBlockedCertificateFileDoesNotPreventReconnect replaces the certificate with an empty pipe.
func TestBlockedCertificateFileDoesNotPreventReconnect(t *testing.T) {
	tier.System(t)
	t.Parallel()
	node := testcluster.StartMTLS(t)
	c := mustGet[*client.Client](t)(client.New(client.Config{
		Endpoints: node.Endpoints(), TTL: time.Minute,
		CAFile: node.CAFile, CertFile: node.CertFile, KeyFile: node.KeyFile,
	}))
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	defer func() { must(t, c.Close(ctx)) }()
	l := mustLock(t, c, "x")
	must(t, syscall.Mkfifo(node.CertFile+".pipe", 0o600))
	must(t, os.Rename(node.CertFile+".pipe", node.CertFile))
	node.Restart()
	must(t, l.SetValue(ctx, []byte("reconnected")))

	// Opening the pipe waits for a reader, and closing it unblocks the readers.
	writer := mustGet[*os.File](t)(os.OpenFile(node.CertFile, os.O_WRONLY, 0))
	must(t, os.Remove(node.CertFile))
	must(t, writer.Close())
}
