package lockd_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockd/lockd/internal/locktable"
	"github.com/lockd/lockd/internal/test/testcluster"
	"github.com/lockd/lockd/lockd"
)

func TestStatusReportsTokensUntilTheClockCatchesUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Date(2040, 1, 1, 0, 0, 0, 0, time.UTC)))
		token, err := locktable.TokenSeed(time.Now().Add(time.Minute), time.Time{}, time.Time{}, 0)
		if err != nil {
			t.Fatal(err)
		}
		c := testcluster.StartBubble(t, 1, func(_ int, c *lockd.Config) { c.TokenFloor = token })
		for _, isAhead := range []bool{true, false} {
			s, err := c.Server(0).Status(t.Context())
			if err != nil || (s.TokensAhead > 0) != isAhead || (s.TokenFloor > token) != isAhead {
				t.Errorf("got %d ms, floor %d, %v; want a lead: %t", s.TokensAhead, s.TokenFloor, err, isAhead)
			}
			time.Sleep(time.Minute)
		}
	})
}
