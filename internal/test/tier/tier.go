package tier

import (
	"flag"
	"runtime/debug"
	"testing"
)

const mainModule = "github.com/lockd/lockd"

// System marks a test that uses real time, sockets, processes or other programs, or that takes
// about a second or more. make test-system finds these tests in the source, so the test function
// itself must make the call.
func System(t testing.TB) {
	t.Helper()
	if isQuickRun() {
		t.Skip("system test; select it with -run, or run make test-system")
	}
}

// Full marks a test that make test-system also leaves out, such as a test of a test harness. A test
// that must catch a planted bug does not belong here.
func Full(t testing.TB) {
	t.Helper()
	if isQuickRun() {
		t.Skip("test of the full tier; select it with -run, or run make test-all")
	}
}

// NotQuick fails a test of the quick tier. The helpers that start nodes in real time, start
// processes or look for programs call it, so that such tests cannot enter that tier unnoticed.
// Benchmarks belong to no tier.
func NotQuick(t testing.TB) {
	t.Helper()
	if _, isBenchmark := t.(*testing.B); isQuickRun() && !isBenchmark {
		t.Fatal("this test uses real time or other programs; call tier.System(t) as its first statement")
	}
}

// Short reports whether a test should use its smaller size: in the quick run, or with -short.
func Short() bool { return testing.Short() || isQuickRun() }

// isQuickRun reports whether the process runs tests of the main module without a -run pattern.
func isQuickRun() bool {
	if run := flag.Lookup("test.run"); run == nil || run.Value.String() != "" {
		return false
	}
	build, ok := debug.ReadBuildInfo()
	return ok && build.Main.Path == mainModule
}
