package job

import (
	"testing"

	"github.com/lockd/lockd/client/go/lockdtest"
)

func TestJobStopsWhenLockIsLost(t *testing.T) {
	c, node := lockdtest.Start(t)
	go node.Lose("orders") // waits until the job holds the lock
	if left, _ := Settle(t.Context(), c, 100); left == 0 {
		t.Error("the job settled all orders without its lock")
	}
}
