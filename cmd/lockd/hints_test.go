//go:build unix

package main

import (
	"strings"
	"testing"

	client "github.com/lockd/lockd/client/go"
)

// TestHintsQuoteLockNames checks that a suggested command can be pasted into a shell.
func TestHintsQuoteLockNames(t *testing.T) {
	t.Parallel()
	const name = "a b;c"
	endpoint, c := startServerAndClient(t)
	mustLock(t, c, name, client.Shared())
	mustLock(t, c, name, client.Shared())
	check := func(want string, args ...string) {
		t.Helper()
		if _, stderr, _ := runSubprocess(t, endpoint, args...); !strings.Contains(stderr, want) {
			t.Errorf("%q: got %q, want %q", args, stderr, want)
		}
	}
	check("lockd show 'a b;c'", "break", name)
	check("lockd show 'a b;c'", "lock", name, "--try", "--", "true")
	newProcess(t, endpoint, "lock", name, "--", "true").start()
	waitFor(t, "the request to be queued", func() bool { w, _ := lockCounts(t, c, name); return w == 1 })
	check("lockd why 'a b;c'", "lock", name, "--shared", "--try", "--", "true")
}
