//go:build unix

package e2etest

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/cmd/lockd/internal/clitest"
	"github.com/lockd/lockd/cmd/lockd/internal/config"
	"github.com/lockd/lockd/cmd/lockd/internal/diagnose"
	"github.com/lockd/lockd/cmd/lockd/internal/exit"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

func TestRestoreAndRecoverAcceptSetupConfig(t *testing.T) {
	tier.System(t)
	t.Chdir(clitest.ExtractSetup(t, commands))
	node := clitest.StartCluster(t, 1, testcluster.OpenHTTP, func(_ int, c *lockd.Config) {
		c.DataDir, c.Memory = "", true
	})
	if _, stderr, code := runInProcess(t, "snapshot", "save", "s.snap", "--http", node.Addresses(0).HTTP); code != 0 {
		t.Fatalf("command failed: %s", stderr)
	}
	t.Setenv("LOCKD_TLS_MODE", "prefer")
	_, stderr, code := runInProcess(t, "snapshot", "restore", "s.snap", "--config", "lockd.yaml", "--replace")
	if code != 0 {
		t.Fatalf("restore: got exit code %d (want 0), stderr: %s", code, stderr)
	}
	if _, err := os.Stat(filepath.Join("data", "node.json")); err != nil {
		t.Errorf("the node is not in the unit's data directory: %v", err)
	}
	_, stderr, _ = runInProcess(t, "cluster", "recover", "--config", "lockd.yaml")
	if !strings.Contains(stderr, "already been recovered or restored") {
		t.Errorf("recover did not read the restored node: %s", stderr)
	}
}

func TestHintNamesUnknownIdentity(t *testing.T) {
	tier.System(t)
	t.Chdir(clitest.ExtractSetup(t, commands))
	clitest.GenerateFiles(t, commands, ".", "tls client stranger")
	node := clitest.StartCluster(t, 1, testcluster.OpenHTTP, func(_ int, c *lockd.Config) {
		c.DataDir, c.Memory, c.AccessFile, c.NoLoopbackTrust = "", true, "access.yaml", true
		files := &config.Values{TLSCert: "node.pem", TLSKey: "node.key", TLSClientCA: "ca.pem"}
		if _, err := config.OpenTLS(files, c); err != nil {
			t.Fatal(err)
		}
	})
	t.Setenv("LOCKD_ENDPOINTS", node.Addresses(0).Client)
	t.Setenv("LOCKD_HTTP", node.Addresses(0).HTTP)
	t.Setenv("LOCKD_CACERT", "ca.pem")
	t.Setenv("LOCKD_CERT", "stranger.pem")
	t.Setenv("LOCKD_KEY", "stranger.key")
	for flags, want := range map[string]string{
		"": diagnose.UnknownCertificateHint,
		"--credential-file " + clitest.WriteFile(t, "credential", "wrong"): diagnose.UnknownCredentialHint,
	} {
		for _, command := range []string{"lock a --try ", "snapshot save s.snap "} {
			_, stderr, code := runInProcess(t, strings.Fields(command+flags)...)
			if code != exit.Denied || !strings.Contains(stderr, want) {
				t.Errorf("lockd %s: got exit code %d, stderr: %s; want %q", command+flags, code, stderr, want)
			}
		}
	}
}
