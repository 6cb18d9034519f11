//go:build unix

package typescript_test

import (
	"cmp"
	"context"
	"crypto/rand"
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

	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/internal/test/clients"
	"github.com/lockd/lockd/internal/test/prereq"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
	"github.com/lockd/lockd/lockd"
)

const tsc = "../../node_modules/.bin/tsc"

// The tests compile embedded sources so that the test cache tracks them and planted bugs apply to
// them.
//
//go:embed README.md build.mjs tsconfig*.json src test/*.ts
var sources embed.FS

func TestTypeScript(t *testing.T) {
	tier.System(t)
	// The tests need no additional CAs, and loading them can triple the startup time of Node.js.
	t.Setenv("NODE_EXTRA_CA_CERTS", "")
	t.Setenv("DENO_NO_UPDATE_CHECK", "1")
	t.Setenv("DO_NOT_TRACK", "1")
	tests := build(t)
	t.Run("scenarios", func(t *testing.T) {
		t.Parallel()
		clients.Run(t, driverCommand(filepath.Join(tests, "driver.js"))...)
	})
	t.Run("node", func(t *testing.T) {
		t.Parallel()
		files, err := filepath.Glob(filepath.Join(tests, "*.test.js"))
		check(t, err)
		for _, file := range files {
			t.Run(strings.TrimSuffix(filepath.Base(file), ".test.js"), func(t *testing.T) {
				t.Parallel()
				env := append(startNodeWithTLS(t), startNodeWithCA(t)...)
				if strings.HasPrefix(filepath.Base(file), "testing") {
					env = append(env, "LOCKD_BINARY="+testcluster.Binary(t))
				}
				run(t, env, "node", "--test-reporter=spec", file)
			})
		}
	})
}

// driverCommand returns the command that runs the driver. LOCKD_TEST_RUNTIME is the path of node,
// bun or deno, and defaults to the node on the PATH.
func driverCommand(driver string) []string {
	runtime := cmp.Or(os.Getenv("LOCKD_TEST_RUNTIME"), "node")
	switch filepath.Base(runtime) {
	case "bun":
		return []string{runtime, "--no-install", driver}
	case "deno":
		return []string{runtime, "run", "--allow-all", "--node-modules-dir=manual", driver}
	default:
		return []string{runtime, driver}
	}
}

// build compiles a copy of the package, including its tests and examples, and returns the directory
// of the compiled tests.
func build(t testing.TB) string {
	t.Helper()
	for _, program := range []string{"node", tsc} {
		if _, err := exec.LookPath(program); err != nil {
			prereq.Missing(t, "this test requires Node.js and npm ci in the repository root: "+err.Error())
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
	for _, name := range []string{"../messages.md", "../../package-lock.json"} {
		_, err := os.Stat(name) // only subprocesses use the file, but the test cache must track it
		check(t, err)
	}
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
		c.Memory, c.DataDir = true, ""
		c.ClientTLS = &tls.Config{
			Certificates: []tls.Certificate{cert},
			ClientAuth:   tls.RequireAnyClientCert,
			MinVersion:   tls.VersionTLS13,
		}
	})
	return []string{
		"LOCKD_ENDPOINTS=" + cluster.Endpoints()[0], "LOCKD_SERVER_NAME=" + certServer.Certificate().DNSNames[0],
		"LOCKD_CACERT=" + certFile, "LOCKD_CERT=" + certFile, "LOCKD_KEY=" + keyFile,
	}
}

// startNodeWithCA starts a node that verifies client certificates. The returned variables contain
// its address and a directory with ca.crt and the pairs valid, renewed and expired.
func startNodeWithCA(t *testing.T) []string {
	t.Helper()
	dir, tomorrow := t.TempDir(), time.Now().Add(24*time.Hour)
	authority, ca, err := certs.NewAuthority("test", tomorrow)
	check(t, err)
	check(t, os.WriteFile(filepath.Join(dir, "ca.crt"), ca.CertPEM, 0o600))
	signer, err := tls.X509KeyPair(ca.CertPEM, ca.KeyPEM)
	check(t, err)
	for _, name := range []string{"valid", "renewed", "expired"} {
		issued, err := authority.IssueClient(name, tomorrow)
		check(t, err)
		if cert := issued.Certificate; name == "expired" {
			cert.NotAfter = time.Now().Add(-time.Minute)
			cert.Raw, err = x509.CreateCertificate(rand.Reader, cert, ca.Certificate, cert.PublicKey, signer.PrivateKey)
			check(t, err)
			issued.CertPEM = certs.Encode(cert)
		}
		check(t, os.WriteFile(filepath.Join(dir, name+".crt"), issued.CertPEM, 0o600))
		check(t, os.WriteFile(filepath.Join(dir, name+".key"), issued.KeyPEM, 0o600))
	}
	node, err := authority.IssueNode("test", "n1", nil, tomorrow)
	check(t, err)
	pair, err := tls.X509KeyPair(node.CertPEM, node.KeyPEM)
	check(t, err)
	roots := x509.NewCertPool()
	roots.AddCert(ca.Certificate)
	cluster := testcluster.Start(t, 1, func(_ int, c *lockd.Config) {
		c.Memory, c.DataDir = true, ""
		c.ClientTLS = &tls.Config{
			Certificates: []tls.Certificate{pair},
			ClientAuth:   tls.RequireAndVerifyClientCert,
			ClientCAs:    roots,
			MinVersion:   tls.VersionTLS13,
		}
	})
	return []string{"TEST_CA_ENDPOINT=" + cluster.Endpoints()[0], "TEST_CA_DIRECTORY=" + dir}
}

// run runs a program and fails the test unless it exits successfully within the timeout. A leaked
// socket or timer prevents Node.js from exiting.
func run(t testing.TB, env []string, program string, args ...string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	cmd := exec.CommandContext(ctx, program, args...)
	cmd.Env = append(os.Environ(), env...)
	cmd.Stdout, cmd.Stderr = t.Output(), t.Output()
	check(t, cmd.Run())
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
