//go:build unix

package python_test

import (
	"crypto/tls"
	"crypto/x509"
	"embed"
	"encoding/pem"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/lockd/lockd/internal/test/clients"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// python returns the first python3 on the PATH that has the modules.
func python(t *testing.T, modules string) string {
	t.Helper()
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		program := filepath.Join(dir, "python3")
		if exec.CommandContext(t.Context(), program, "-c", "import "+modules).Run() == nil {
			return program
		}
	}
	const missing = "no python3 on the PATH has %s: see client/python/README.md"
	if os.Getenv("CI") != "true" {
		t.Skipf(missing, modules)
	}
	t.Fatalf(missing, modules)
	return ""
}

// The scenarios run embedded sources, so that the test cache and planted bugs apply to them.
//
//go:embed lockd/*.py tests/driver.py
var sources embed.FS

func TestScenarios(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	if err := os.CopyFS(dir, sources); err != nil {
		t.Fatal(err)
	}
	if err := os.Rename(filepath.Join(dir, "tests", "driver.py"), filepath.Join(dir, "driver.py")); err != nil {
		t.Fatal(err)
	}
	clients.Run(t, python(t, "msgpack"), "-B", filepath.Join(dir, "driver.py"))
}

// TestPython runs what the scenarios cannot show.
func TestPython(t *testing.T) {
	t.Parallel()
	for _, module := range []string{"blocking", "async", "faults", "settings", "session", "small", "examples"} {
		t.Run(module, func(t *testing.T) { unittest(t, python(t, "msgpack"), module, nil) })
	}
}

func TestTelemetry(t *testing.T) {
	unittest(t, python(t, "msgpack, opentelemetry.sdk"), "telemetry", nil)
}

func TestTLS(t *testing.T) {
	server := httptest.NewTLSServer(nil) // for its certificate, which names 127.0.0.1 and example.com
	server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	file := filepath.Join(t.TempDir(), "all.pem")
	if err := os.WriteFile(file, append(certificate, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TEST_PEM", file)
	config := &tls.Config{MinVersion: tls.VersionTLS13, Certificates: server.TLS.Certificates, ClientAuth: tls.RequireAnyClientCert}
	unittest(t, python(t, "msgpack"), "tls", config)
}

// unittest runs tests/test_MODULE.py against a node of its own. An error in the client's thread fails it too, and so does a leak.
func unittest(t *testing.T, program, module string, config *tls.Config) {
	t.Helper()
	cluster := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.Memory, c.DataDir, c.ClientTLS = true, "", config })
	cmd := exec.CommandContext(t.Context(), program, "-B", "-m", "unittest", "-v", "tests.test_"+module)
	cmd.Env = append(os.Environ(), "LOCKD_ENDPOINTS="+cluster.Endpoints()[0])
	out, err := cmd.CombinedOutput()
	if err != nil || regexp.MustCompile(`Traceback|ResourceWarning|RuntimeWarning|Ran 0 tests`).Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
