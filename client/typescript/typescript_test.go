//go:build unix

package typescript_test

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"embed"
	"encoding/pem"
	"errors"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/test/clients"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

const tsc = "../../node_modules/.bin/tsc"

// The tests compile embedded sources so that the test cache tracks them and planted bugs apply to
// them.
//
//go:embed README.md build.mjs tsconfig*.json src/*.ts test/*.ts
var sources embed.FS

func TestTypeScript(t *testing.T) {
	tests := build(t)
	t.Run("scenarios", func(t *testing.T) {
		t.Parallel()
		clients.Run(t, "node", filepath.Join(tests, "driver.js"))
	})
	t.Run("node", func(t *testing.T) {
		t.Parallel()
		env := startNodeWithTLS(t)
		files, err := filepath.Glob(filepath.Join(tests, "*.test.js"))
		check(t, err)
		for _, file := range files {
			t.Run(strings.TrimSuffix(filepath.Base(file), ".test.js"), func(t *testing.T) {
				run(t, env, "node", "--test-reporter=spec", file)
			})
		}
	})
}

// build compiles a copy of the package, including its tests and examples, and returns the directory
// of the compiled tests.
func build(t *testing.T) string {
	t.Helper()
	for _, program := range []string{"node", tsc} {
		if _, err := exec.LookPath(program); err != nil {
			if os.Getenv("CI") == "true" {
				t.Fatal(err)
			}
			t.Skipf("this test requires Node.js and npm ci in the repository root: %v", err)
		}
	}
	modules, err := filepath.Abs("../../node_modules")
	check(t, err)
	manifest, err := os.ReadFile("../../package.json")
	check(t, err)
	root := t.TempDir()
	check(t, os.WriteFile(filepath.Join(root, "package.json"), manifest, 0o600))
	check(t, os.Symlink(modules, filepath.Join(root, "node_modules")))
	dir := filepath.Join(root, "client", "typescript")
	check(t, os.CopyFS(dir, sources))
	check(t, os.CopyFS(filepath.Join(root, "examples"), os.DirFS("../../examples")))
	path := filepath.Join(modules, ".bin") + string(os.PathListSeparator) + os.Getenv("PATH")
	run(t, []string{"PATH=" + path}, "node", filepath.Join(dir, "build.mjs"))
	run(t, nil, tsc, "-p", dir, "--outDir", filepath.Join(root, "build"))
	return filepath.Join(root, "build", "client", "typescript", "test")
}

// startNodeWithTLS starts a node that requires a client certificate, and returns the environment
// variables that configure a client for it.
func startNodeWithTLS(t *testing.T) []string {
	t.Helper()
	certServer := httptest.NewTLSServer(nil) // supplies a self-signed certificate
	certServer.Close()
	cert := certServer.TLS.Certificates[0]
	key, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	check(t, err)
	certFile, keyFile := filepath.Join(t.TempDir(), "cert.pem"), filepath.Join(t.TempDir(), "key.pem")
	check(t, errors.Join(
		os.WriteFile(certFile, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: cert.Certificate[0]}), 0o600),
		os.WriteFile(keyFile, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}), 0o600),
	))
	cluster := testcluster.Start(t, 1, func(_ int, c *lockd.Config) {
		c.ClientTLS = &tls.Config{
			Certificates: []tls.Certificate{cert},
			ClientAuth:   tls.RequireAnyClientCert,
			MinVersion:   tls.VersionTLS13,
		}
	})
	return []string{
		"LOCKD_ENDPOINTS=" + strings.Join(cluster.Endpoints(),
			","), "LOCKD_SERVER_NAME=" + certServer.Certificate().DNSNames[0],
		"LOCKD_CACERT=" + certFile, "LOCKD_CERT=" + certFile, "LOCKD_KEY=" + keyFile,
	}
}

// run runs a program and fails the test unless it exits successfully within the timeout. A leaked
// socket or timer prevents Node.js from exiting.
func run(t *testing.T, env []string, program string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	check(t, cmd.Run())
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
