//go:build unix

package java_test

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockd/lockd/internal/test/jvm"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/internal/test/tier"
)

// laterTest runs beside JobTest, and waits until new clients are ordinary ones again.
const laterTest = `
import io.github.lockd.LockdClient;
import io.github.lockd.internal.Client;

class LaterTest {
    @org.junit.jupiter.api.Test
    void isNotRedirected() throws Exception {
        io.github.lockd.testing.LockdNode.start().close();
        while (!(LockdClient.create() instanceof Client)) {
            Thread.sleep(100);
        }
    }
}`

// TestTestingExample runs the JUnit test in examples/testing, and one without the extension.
func TestTestingExample(t *testing.T) {
	tier.System(t)
	t.Parallel()
	jar, dir := build(t), t.TempDir()
	check(t, os.CopyFS(dir, os.DirFS("../../examples/testing")))
	classPath := jar + ":" + dir
	later := filepath.Join(dir, "LaterTest.java")
	check(t, os.WriteFile(later, []byte(laterTest), 0o600))
	check(t, javac("-proc:none", "-cp", classPath+":"+strings.Join(libraries, ":"),
		filepath.Join(dir, "JobTest.java"), later))
	results := runJUnit(t, classPath, dir, testingEnv(t), []string{"JobTest", "LaterTest"})
	reportClass(t, "JobTest", results)
	reportClass(t, "LaterTest", results)
}

// testingEnv returns the environment of a JVM that starts its own nodes. A client that bypasses
// them finds no cluster.
func testingEnv(t testing.TB) []string {
	t.Helper()
	return append(os.Environ(), "LOCKD_BINARY="+testcluster.Binary(t),
		"LOCKD_ENDPOINTS="+testcluster.ReserveLoopback(t)+":26999")
}

// BenchmarkLockdNode measures a test after the first: it starts a node, acquires a lock and stops
// the node.
func BenchmarkLockdNode(b *testing.B) {
	const program = `
class Cost {
    public static void main(String[] args) throws Exception {
        int tests = Integer.parseInt(args[0]);
        test();
        long start = System.nanoTime();
        for (int i = 0; i < tests; i++) {
            test();
        }
        System.out.print((System.nanoTime() - start) / tests);
    }

    static void test() throws Exception {
        try (var node = io.github.lockd.testing.LockdNode.start()) {
            node.client().getLock("job").withLock(hold -> {});
        }
    }
}`
	if err := findPrerequisites(); err != nil {
		b.Skip(err)
	}
	jar, err := buildJar()
	if err != nil {
		b.Fatal(err)
	}
	file := filepath.Join(b.TempDir(), "Cost.java")
	if err := os.WriteFile(file, []byte(program), 0o600); err != nil {
		b.Fatal(err)
	}
	args := slices.Concat(jvm.Flags(), []string{"-cp", jar, file, strconv.Itoa(b.N)})
	cmd := exec.CommandContext(b.Context(), "java", args...)
	cmd.Env, cmd.Stderr = testingEnv(b), os.Stderr
	out, err := cmd.Output()
	if err != nil {
		b.Fatal(err)
	}
	nanos, err := strconv.ParseFloat(string(out), 64)
	if err != nil {
		b.Fatal(err)
	}
	b.ReportMetric(nanos, "ns/op") // the default would include the start of the JVM
	b.ReportMetric(nanos/1e6, "ms/test")
}
