//go:build unix

package supervise

import (
	"os"
	"os/signal"
	"syscall"
	"testing"
)

func TestMain(m *testing.M) {
	// Under nohup or in a background job, the scripts would inherit these signals as ignored.
	// Handlers are not inherited.
	for _, sig := range []os.Signal{os.Interrupt, syscall.SIGHUP} {
		if signal.Ignored(sig) && os.Getenv("TEST_IGNORES_HANGUP") == "" {
			signal.Notify(make(chan os.Signal, 1), sig)
		}
	}
	os.Exit(m.Run())
}
