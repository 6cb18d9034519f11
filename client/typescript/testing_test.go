//go:build unix

package typescript_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"

	"github.com/lockd/lockd/internal/test/testcluster"
)

func TestMain(m *testing.M) { testcluster.Main(m) }

// BenchmarkTestNode measures a test that uses lockd/testing, including its setup and teardown. The
// tests run back to back, which leaves the spare node the least time to start.
func BenchmarkTestNode(b *testing.B) {
	program := filepath.Join(build(b), "testing-benchmark.js")
	binary := testcluster.Binary(b)
	b.Run("lose", func(b *testing.B) {
		cmd := exec.CommandContext(b.Context(), "node", program, strconv.Itoa(b.N))
		cmd.Env, cmd.Stderr = append(os.Environ(), "LOCKD_BINARY="+binary), b.Output()
		out, err := cmd.Output()
		check(b, err)
		var first, others float64
		_, err = fmt.Sscan(string(out), &first, &others)
		check(b, err)
		b.ReportMetric(0, "ns/op") // would include the start of Node.js
		b.ReportMetric(first, "ms/first-test")
		b.ReportMetric(others, "ms/test")
	})
}
