//go:build unix

package clients

import "testing"

// Run runs every scenario as a subtest against the driver that the command starts, in the directory and the environment of the test.
// It returns when all have ended. The package needs no TestMain.
func Run(t *testing.T, command ...string) {
	t.Helper()
	t.Fatalf("no scenarios to run against %q", command)
}
