package checkpoint

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestCommitTimesOutOnlyIfDiskWorks(t *testing.T) {
	for _, probeTime := range []time.Duration{0, time.Second, time.Minute} {
		synctest.Test(t, func(t *testing.T) {
			commit := func() error {
				time.Sleep(time.Minute)
				return nil
			}
			err := runWhileDiskWorks(DefaultTimeout, "commit", commit, func() { time.Sleep(probeTime) })
			if timedOut := err != nil; timedOut != (probeTime == 0) {
				t.Errorf("probe takes %v: got error %v", probeTime, err)
			}
			time.Sleep(time.Minute) // lets the commit finish
		})
	}
}
