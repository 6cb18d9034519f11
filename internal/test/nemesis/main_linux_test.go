package nemesis

import (
	"context"
	"fmt"
	"os"
	"testing"

	"github.com/lockd/lockd/internal/test/checker"
	"github.com/lockd/lockd/internal/test/clockskew"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// appliedLogEnv names the environment variable with the path of a node's applied log.
const appliedLogEnv = "LOCKD_TEST_AUDIT"

// relayEnv names the environment variable with a node's Config.Relay.
const relayEnv = "LOCKD_TEST_RELAY"

// TestMain runs the tests or, in a child process, a worker or a node.
func TestMain(m *testing.M) {
	text, ok := os.LookupEnv(workerEnv)
	if !ok {
		testcluster.Main(m, configureNode)
		return
	}
	if err := runWorker(context.Background(), text, os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

// configureNode makes a node record the entries that it applies, and lets the test skew its clocks.
func configureNode(c *lockd.Config) error {
	recorder, err := checker.OpenEntryRecorder(os.Getenv(appliedLogEnv), c.Name)
	if err != nil {
		return err
	}
	c.Relay = lockd.Relay(os.Getenv(relayEnv))
	c.Applied = func(e lockd.Entry) {
		recorder.Applied(e)
	}
	go func() { _ = serveClock(clockskew.Set) }()
	return nil
}
