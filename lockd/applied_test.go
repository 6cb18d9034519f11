package lockd_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

// TestApplied checks that Config.Applied reports entries in order and without gaps, and that all
// nodes report the same entries, including a node that was restarted.
func TestApplied(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex // guards reported
		reported := make([][]lockd.Entry, 3)
		c := testcluster.StartBubble(t, 3, func(i int, c *lockd.Config) {
			c.Applied = func(e lockd.Entry) {
				mu.Lock()
				defer mu.Unlock()
				e.Command = append([]byte(nil), e.Command...)
				reported[i] = append(reported[i], e)
			}
		})
		client := connect(t, c.Net.Host("client").Dial, c.Endpoints()[0])
		ref := client.open(1, time.Minute)
		held := client.acquire(ref, 1, "a", 0)
		c.Crash(2)
		c.Run(2)
		c.WaitReady()
		client.acquire(ref, 2, "b", 0)
		time.Sleep(time.Second)
		synctest.Wait()

		mu.Lock()
		defer mu.Unlock()
		byIndex := map[uint64]lockd.Entry{}
		acquires := 0
		for i, entries := range reported {
			lastIndex := uint64(0)
			for _, e := range entries {
				if lastIndex > 0 && e.Index > lastIndex+1 {
					t.Errorf("node %d reported entry %d after entry %d", i, e.Index, lastIndex)
				}
				lastIndex = e.Index
				firstReport, seen := byIndex[e.Index]
				if !seen {
					byIndex[e.Index] = e
				}
				if seen && (e.Term != firstReport.Term || e.Hash != firstReport.Hash || e.Token != firstReport.Token ||
					string(e.Command) != string(firstReport.Command)) {
					t.Errorf("node %d reported %+v, but another node reported %+v", i, e, firstReport)
				}
				if len(e.Command) == 0 || seen {
					continue
				}
				cmd, err := locktable.Decode(e.Command)
				if err != nil {
					t.Fatal(err)
				}
				if a, ok := cmd.(*locktable.Acquire); ok {
					if acquires++; a.Names[0] == "a" && e.Token != held.Token {
						t.Errorf("granted token %d, but Entry.Token = %d", held.Token, e.Token)
					}
				}
			}
			if byIndex[lastIndex+1].Index != 0 {
				t.Errorf("node %d reported no entries after %d", i, lastIndex)
			}
		}
		if acquires != 2 {
			t.Errorf("got %d acquire commands, want 2", acquires)
		}
	})
}
