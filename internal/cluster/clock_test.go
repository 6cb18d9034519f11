package cluster

import (
	"testing"
	"time"

	"github.com/lockd/lockd/internal/cluster/peers"
)

func TestMinorityOfClocksCannotAdvanceTheWallClock(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	right, ahead := &peers.NodeInfo{Wall: now}, &peers.NodeInfo{Wall: now.AddDate(40, 0, 0)}
	for name, test := range map[string]struct {
		responses []*peers.NodeInfo
		voters    int
		want      time.Time
	}{
		"one hangs":    {[]*peers.NodeInfo{ahead, right}, 3, now},
		"one is down":  {[]*peers.NodeInfo{right, nil, ahead}, 3, now},
		"two of five":  {[]*peers.NodeInfo{ahead, ahead, right}, 5, now},
		"two are down": {[]*peers.NodeInfo{ahead, nil, nil}, 3, time.Time{}},
	} {
		responses := make(chan *peers.NodeInfo, test.voters)
		for _, r := range test.responses {
			responses <- r
		}
		got, err := earliestOfMajority(responses, test.voters)
		if !got.Equal(test.want) || (err != nil) != test.want.IsZero() {
			t.Errorf("%s: got %v, %v; want %v", name, got, err, test.want)
		}
	}
}
