//go:build unix

package supervise

import (
	"os"
	"os/signal"
	"syscall"
	"testing"
)

func TestMain(m *testing.M) {
	// Under nohup or in a background job, these signals are ignored, and the test scripts would
	// inherit that. Installing a handler makes the scripts start with the default action.
	for _, sig := range []os.Signal{os.Interrupt, syscall.SIGHUP} {
		if signal.Ignored(sig) && os.Getenv("TEST_IGNORES_HANGUP") == "" {
			signal.Notify(make(chan os.Signal, 1), sig)
		}
	}
	os.Exit(m.Run())
}
