//go:build unix

package python_test

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// maxExampleLines is the maximum length of the example's test file.
const maxExampleLines = 15

// testingEnv returns the variables for tests that use lockd.testing. A client that bypasses the
// test's node finds no cluster.
func testingEnv(t testing.TB) []string {
	t.Helper()
	unused := testcluster.ReserveLoopback(t) + ":26999"
	return []string{"LOCKD_BINARY=" + testcluster.Binary(t), "LOCKD_ENDPOINTS=" + unused, "LOCKD_HTTP=" + unused}
}

func TestTestingNode(t *testing.T) {
	tier.System(t)
	t.Parallel()
	runUnitTests(t, findPython(t, baseModules), "testing", testingEnv(t)...)
}

// TestPytestFixture installs the package, so that pytest finds the fixture by its entry point.
func TestPytestFixture(t *testing.T) {
	tier.System(t)
	t.Parallel()
	program, source, site := findPython(t, pytestModules), t.TempDir(), t.TempDir()
	if err := os.CopyFS(source, sources); err != nil {
		t.Fatal(err)
	}
	run(t, nil, program, "pip", "install", "--no-index", "--no-build-isolation", "--no-deps",
		"--no-cache-dir", "--disable-pip-version-check", "--target", site, source)
	env := append(testingEnv(t), "PYTHONPATH="+site)
	// runPytest runs one test file in its directory, after the Python statement setup.
	runPytest := func(t *testing.T, setup, file string, args ...string) {
		t.Helper()
		main := setup + "; import pytest, sys; sys.exit(pytest.main())"
		cmd := exec.CommandContext(t.Context(), program, append([]string{
			"-Bc", main, "-Werror", "-pno:cacheprovider", file,
			"-ofaulthandler_timeout=120", "-ofaulthandler_exit_on_timeout=true",
		}, args...)...)
		cmd.Dir, cmd.Env = filepath.Dir(file), append(os.Environ(), env...)
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
	}
	writeTest := func(t *testing.T, text []byte) string {
		t.Helper()
		file := filepath.Join(t.TempDir(), "test_application.py")
		if err := os.WriteFile(file, text, 0o600); err != nil {
			t.Fatal(err)
		}
		return file
	}

	t.Run("xdist", func(t *testing.T) {
		t.Parallel()
		text, err := sources.ReadFile("tests/test_testing_pytest.py")
		if err != nil {
			t.Fatal(err)
		}
		runPytest(t, "import lockd", writeTest(t, text), "-n2")
	})
	t.Run("unused", func(t *testing.T) {
		t.Parallel()
		runPytest(t, "pass", writeTest(t, []byte("import sys\n"+
			"def test(): assert 'pytest_lockd' in sys.modules and 'lockd' not in sys.modules\n")))
	})
	t.Run("example", func(t *testing.T) {
		t.Parallel()
		file := filepath.Join(packageDir, "../../examples/testing/test_job.py")
		text, err := os.ReadFile(file)
		if lines := strings.Count(string(text), "\n"); err != nil || lines > maxExampleLines {
			t.Errorf("the example has %d lines, want at most %d (error: %v)", lines, maxExampleLines, err)
		}
		runPytest(t, "pass", file)
	})
}

// BenchmarkTestingNode measures a test after the first: it starts a node, acquires a lock and stops
// the node. The budget is 50 ms.
func BenchmarkTestingNode(b *testing.B) {
	const script = `
import sys, lockd.testing
for _ in sys.stdin:
    with lockd.testing.Node(), lockd.Client().lock("job"):
        pass
    print(flush=True)
`
	cmd := exec.Command(findPython(b, baseModules), "-Bc", script)
	cmd.Dir, cmd.Env, cmd.Stderr = packageDir, append(os.Environ(), testingEnv(b)...), os.Stderr
	stdin, err := cmd.StdinPipe()
	if err != nil {
		b.Fatal(err)
	}
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		b.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		b.Fatal(err)
	}
	defer func() {
		_ = stdin.Close()
		_ = cmd.Wait()
	}()
	lines := bufio.NewScanner(stdout)
	runTest := func() {
		if _, err := fmt.Fprintln(stdin); err != nil || !lines.Scan() {
			b.Fatalf("the script has exited: %v", err)
		}
	}
	runTest()
	for b.Loop() {
		runTest()
	}
	b.ReportMetric(b.Elapsed().Seconds()*1000/float64(b.N), "ms/test")
}
