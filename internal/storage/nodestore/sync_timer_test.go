package nodestore

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestSyncTimeCoversHungWritesButNotLargeOnes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var timer syncTimer
		check := func(state string, want time.Duration) {
			t.Helper()
			if got := timer.SyncTime(); got != want {
				t.Errorf("%s: got %v, want %v", state, got, want)
			}
		}
		timer.startWrite(100)
		time.Sleep(time.Second)
		check("during a write", time.Second)
		timer.endWrite()
		time.Sleep(time.Minute)
		check("while idle", time.Second)
		timer.startWrite(8 * smallWriteBytes)
		time.Sleep(time.Second)
		timer.endWrite()
		check("after a large write", time.Second/8)
	})
}
