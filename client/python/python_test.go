//go:build unix

package python_test

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/lockd/lockd/internal/test/clients"
	"github.com/lockd/lockd/internal/test/seeds"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

func TestScenarios(t *testing.T) {
	tier.System(t)
	t.Parallel()
	program := findPython(t, baseModules)
	if withOTel := interpreters[otelModules](); withOTel != "" {
		program = withOTel // one scenario needs an exporter
	}
	clients.Run(t, program, "-B", filepath.Join(packageDir, "driver.py"))
}

// TestPython runs the Python unit tests, which cover behavior outside the shared scenarios.
func TestPython(t *testing.T) {
	tier.System(t)
	t.Parallel()
	for _, module := range []string{
		"examples", "exit", "small", "async", "blocking", "short_leases", "faults", "settings",
		"imports", "identity", "min_hold", "handover", "operator", "arguments", "run_once", "guard",
		"isolation", "parents", "references", "blocks", "loss", "results", "background", "overload", "shutdown",
		"lead", "hangs", "refused", "time_limit", "standby", "deadline", "own_lock", "every", "pools",
		"loans", "scale",
	} {
		t.Run(module, func(t *testing.T) {
			t.Parallel()
			runUnitTests(t, findPython(t, baseModules), module, startNode(t, nil))
		})
	}
}

func TestPrefer(t *testing.T) {
	tier.System(t)
	t.Parallel()
	cluster := testcluster.Start(t, 3)
	runUnitTests(t, findPython(t, baseModules), "prefer", "LOCKD_ENDPOINTS="+cluster.Endpoints()[cluster.MustLeader()])
}

func TestTelemetry(t *testing.T) {
	tier.System(t)
	t.Parallel()
	runUnitTests(t, findPython(t, otelModules), "telemetry", startNode(t, nil))
}

func TestSchedules(t *testing.T) {
	tier.System(t)
	t.Parallel()
	runUnitTests(t, findPython(t, cronModules), "schedules", startNode(t, nil))
}

func TestTLS(t *testing.T) {
	tier.System(t)
	t.Parallel()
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
	config := &tls.Config{
		MinVersion:   tls.VersionTLS13,
		Certificates: server.TLS.Certificates,
		ClientAuth:   tls.RequireAnyClientCert,
	}
	runUnitTests(t, findPython(t, baseModules), "tls", startNode(t, config), "TEST_PEM="+file)
}

func TestReload(t *testing.T) {
	tier.System(t)
	t.Parallel()
	address, dir := startMTLS(t)
	runUnitTests(t, findPython(t, baseModules), "reload", "LOCKD_ENDPOINTS="+address, "TEST_CERTS="+dir)
}

func TestGreenlets(t *testing.T) {
	tier.System(t)
	t.Parallel()
	program := findPython(t, greenModules)
	address, dir := startMTLS(t)
	env := []string{startNode(t, nil), "TEST_TLS_NODE=" + address, "TEST_CERTS=" + dir}
	t.Run("exit", func(t *testing.T) {
		t.Parallel()
		runUnitTests(t, program, "green", env...)
	})
	all := seeds.EnvInt(t, "LOCKD_TEST_GEVENT", 0) != 0
	for _, library := range []string{"gevent", "eventlet"} {
		for _, patching := range []string{"first", "running", "partial", "none"} {
			t.Run(library+"_"+patching, func(t *testing.T) {
				if patching != "first" && !all {
					t.Skip("set LOCKD_TEST_GEVENT=1 or run make soak SUITE=gevent")
				}
				t.Parallel()
				run(t, env, program, "tests.green_cases", library, patching)
			})
		}
	}
}

func TestScenariosUnderGevent(t *testing.T) {
	tier.System(t)
	if seeds.EnvInt(t, "LOCKD_TEST_GEVENT", 0) == 0 {
		t.Skip("repeats all scenarios; set LOCKD_TEST_GEVENT=1 or run make soak SUITE=gevent")
	}
	t.Setenv("PYTHONPATH", packageDir)
	clients.Run(t, findPython(t, greenModules), "-B", filepath.Join(packageDir, "tests", "gevent_driver.py"))
}
