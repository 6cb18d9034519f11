//go:build unix

package python_test

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"embed"
	"encoding/pem"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"github.com/lockd/lockd/internal/security/certs"
	"github.com/lockd/lockd/internal/test/clients"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// These tests run from embedded sources so that the test cache tracks them and planted bugs apply
// to them.
//
//go:embed lockd/*.py lockd/guard/*.py tests/*.py small.py
var allSources embed.FS

// greenModules are the modules that the tests with gevent and eventlet import.
const greenModules = "msgpack, gevent, eventlet, django"

// An environment is a copy of the Python sources and the variables with which they run.
type environment struct {
	dir       string
	variables []string
}

// newEnvironment starts a node, and sets LOCKD_ENDPOINTS to its address.
func newEnvironment(t *testing.T) *environment {
	t.Helper()
	dir := t.TempDir()
	if err := os.CopyFS(dir, allSources); err != nil {
		t.Fatal(err)
	}
	node := testcluster.Start(t, 1, func(_ int, c *lockd.Config) { c.Memory, c.DataDir = true, "" })
	return &environment{dir: dir, variables: []string{"LOCKD_ENDPOINTS=" + node.Endpoints()[0]}}
}

// startMTLS starts a node that requires a client certificate, writes the files that
// tests/test_reload.py describes, and returns the node's address.
func (e *environment) startMTLS(t *testing.T) string {
	t.Helper()
	node := testcluster.StartMTLS(t)
	dir := filepath.Dir(node.CAFile)
	for name, issued := range map[string]*certs.Issued{
		"first": node.Issue(time.Hour), "second": node.Issue(time.Hour), "expired": expiredCertificate(t),
	} {
		if err := os.Mkdir(filepath.Join(dir, name), 0o700); err != nil {
			t.Fatal(err)
		}
		node.CertFile, node.KeyFile = filepath.Join(dir, name, "tls.crt"), filepath.Join(dir, name, "tls.key")
		node.Install(issued)
	}
	e.variables = append(e.variables, "TEST_CERTS="+dir)
	return node.Endpoints()[0]
}

// expiredCertificate returns a self-signed certificate, because an Authority cannot issue one that
// has already expired.
func expiredCertificate(t *testing.T) *certs.Issued {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{NotAfter: time.Date(2020, time.March, 4, 5, 6, 7, 0, time.UTC)}
	certificate, certErr := x509.CreateCertificate(rand.Reader, template, template, public, private)
	key, keyErr := x509.MarshalPKCS8PrivateKey(private)
	if err := errors.Join(certErr, keyErr); err != nil {
		t.Fatal(err)
	}
	return &certs.Issued{
		CertPEM: pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}),
		KeyPEM:  pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: key}),
	}
}

// run runs a Python module that contains tests. It also fails if the output shows an exception in
// another thread or a resource leak.
func (e *environment) run(t *testing.T, program string, args ...string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, append([]string{"-m"}, args...)...)
	cmd.Dir, cmd.Env = e.dir, append(os.Environ(), e.variables...)
	out, err := cmd.CombinedOutput()
	if err != nil || regexp.MustCompile(`Traceback|ResourceWarning|RuntimeWarning|Ran 0 tests`).Match(out) {
		t.Fatalf("%v\n%s", err, out)
	}
}

func TestExit(t *testing.T) {
	t.Parallel()
	newEnvironment(t).run(t, findPython(t, "msgpack"), "unittest", "-v", "tests.test_exit")
}

func TestRunOnce(t *testing.T) {
	t.Parallel()
	newEnvironment(t).run(t, findPython(t, "msgpack"), "unittest", "-v", "tests.test_run_once")
}

func TestShortLeases(t *testing.T) {
	t.Parallel()
	newEnvironment(t).run(t, findPython(t, "msgpack"), "unittest", "-v", "tests.test_short_leases")
}

func TestReload(t *testing.T) {
	t.Parallel()
	e := newEnvironment(t)
	address := e.startMTLS(t)
	e.variables = append(e.variables, "LOCKD_ENDPOINTS="+address)
	e.run(t, findPython(t, "msgpack"), "unittest", "-v", "tests.test_reload")
}

func TestGreenlets(t *testing.T) {
	t.Parallel()
	program, e := findPython(t, greenModules), newEnvironment(t)
	address := e.startMTLS(t)
	e.variables = append(e.variables, "TEST_TLS_NODE="+address)
	t.Run("exit", func(t *testing.T) {
		t.Parallel()
		e.run(t, program, "unittest", "-v", "tests.test_green")
	})
	all := testcluster.EnvInt(t, "LOCKD_TEST_GEVENT", 0) != 0
	for _, library := range []string{"gevent", "eventlet"} {
		for _, patching := range []string{"first", "running", "partial", "none"} {
			t.Run(library+"_"+patching, func(t *testing.T) {
				if patching != "first" && !all {
					t.Skip("set LOCKD_TEST_GEVENT=1 or run make soak SUITE=gevent")
				}
				t.Parallel()
				e.run(t, program, "tests.green_cases", library, patching)
			})
		}
	}
}

func TestScenariosUnderGevent(t *testing.T) {
	if testcluster.EnvInt(t, "LOCKD_TEST_GEVENT", 0) == 0 {
		t.Skip("repeats all scenarios; set LOCKD_TEST_GEVENT=1 or run make soak SUITE=gevent")
	}
	t.Setenv("PYTHONPATH", ".")
	clients.Run(t, findPython(t, greenModules), "-B", "tests/gevent_driver.py")
}
