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

// findPython returns the first python3 on the PATH that can import the given modules.
func findPython(t *testing.T, modules string) string {
	t.Helper()
	for _, dir := range filepath.SplitList(os.Getenv("PATH")) {
		program := filepath.Join(dir, "python3")
		if exec.CommandContext(t.Context(), program, "-c", "import "+modules).Run() == nil {
			return program
		}
	}
	const missing = "no python3 on the PATH can import %s (see client/python/README.md)"
	if os.Getenv("CI") != "true" {
		t.Skipf(missing, modules)
	}
	t.Fatalf(missing, modules)
	return ""
}

// The scenarios run from embedded sources so that the test cache tracks them and planted bugs apply
// to them.
//
//go:embed lockd/*.py lockd/guard/*.py tests/driver.py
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
	clients.Run(t, findPython(t, "msgpack"), "-B", filepath.Join(dir, "driver.py"))
}

// TestPython runs the Python unit tests, which cover behavior outside the shared scenarios.
func TestPython(t *testing.T) {
	t.Parallel()
	for _, module := range []string{
		"blocking", "async", "faults", "settings", "session", "small", "examples", "deprecated", "imports",
		"identity", "min_hold", "handover", "operator", "arguments", "compatibility",
	} {
		t.Run(module, func(t *testing.T) { runUnitTests(t, findPython(t, "msgpack"), module, nil) })
	}
}

func TestTelemetry(t *testing.T) {
	runUnitTests(t, findPython(t, "msgpack, opentelemetry.sdk"), "telemetry", nil)
}

func TestTLS(t *testing.T) {
	// The server only supplies a certificate, which is valid for 127.0.0.1 and example.com.
	server := httptest.NewTLSServer(nil)
	server.Close()
	key, err := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	certificate := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: server.Certificate().Raw})
	file := filepath.Join(t.TempDir(), "all.pem")
	if err := os.WriteFile(file,
		append(certificate, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key})...), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("TEST_PEM", file)
	config := &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: server.TLS.Certificates,
		ClientAuth:   tls.RequireAnyClientCert,
	}
	runUnitTests(t, findPython(t, "msgpack"), "tls", config)
}

// runUnitTests runs tests/test_MODULE.py against a new node. It also fails if the output shows an
// exception in the client's thread or a resource leak.
func runUnitTests(t *testing.T, program, module string, config *tls.Config) {
	t.Helper()
	cluster := testcluster.Start(t, 1,
		func(_ int, c *lockd.Config) { c.Memory, c.DataDir, c.ClientTLS = true, "", config })
	cmd := exec.CommandContext(t.Context(), program, "-B", "-m", "unittest", "-v", "tests.test_"+module)
	cmd.Env = append(os.Environ(), "LOCKD_ENDPOINTS="+cluster.Endpoints()[0])
	out, err := cmd.CombinedOutput()
	if err != nil || regexp.MustCompile(`Traceback|ResourceWarning|RuntimeWarning|Ran 0 tests`).Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}
