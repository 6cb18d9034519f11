package job

import (
	"testing"

	"github.com/lockd/lockd/client/go/lockdtest"
)

func TestJobStopsWhenLockIsLost(t *testing.T) {
	c, node := lockdtest.Start(t)
	go node.Lose("jobs/report") // waits until the job holds the lock
	if err := Run(t.Context(), c); err == nil {
		t.Error("the job did not report the loss")
	}
}
