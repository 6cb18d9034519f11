package lockdtest_test

import (
	"slices"
	"testing"

	"github.com/lockd/lockd/client/go/lockdtest"
)

// BenchmarkTest measures the cost that the package adds to a test: starting a node, acquiring a
// lock, losing it and cleaning up. The budget is 50 ms.
func BenchmarkTest(b *testing.B) {
	b.ReportAllocs()
	for b.Loop() {
		t := &scopedTB{TB: b}
		c, node := lockdtest.Start(t)
		mustLock(t, c, "a")
		node.Lose("a")
		t.finish()
	}
}

// A scopedTB runs its cleanup functions when finish is called.
type scopedTB struct {
	testing.TB
	cleanups []func()
}

func (t *scopedTB) Cleanup(f func()) { t.cleanups = append(t.cleanups, f) }

func (t *scopedTB) finish() {
	for _, f := range slices.Backward(t.cleanups) {
		f()
	}
}
